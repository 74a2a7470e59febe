# The conf/2m-2s-sync cluster in containers: two masters, two slaves and two name servers.
#   deno task build && docker compose -f conf/docker/docker-compose.yml up
# Remoting clients use namesrv-1:9876;namesrv-2:9876, and gRPC clients broker-a:8081;broker-b:8081.
# MQTT clients use broker-a:1883.
# JMS clients use failover:(amqp://broker-a:5672,amqp://broker-b:5672).
# For clients outside this network, publish each broker's ports and set brokerIP1 (docs/deploy/containers.md).
name: rmq
x-rmq: &rmq
  image: rmq:0.4.0
  # namesrv-1 builds the image for all services; it is in no registry.
  pull_policy: never
  restart: on-failure
  stop_grace_period: 1m
  ulimits:
    nofile: 1048576
services:
  namesrv-1:
    <<: *rmq
    build:
      context: ../..
      dockerfile: conf/docker/Dockerfile
    pull_policy: build
    command: ["namesrv"]
    volumes: ["namesrv-1:/home/nonroot"]
    ports: ["9876:9876"]
  namesrv-2:
    <<: *rmq
    command: ["namesrv"]
    volumes: ["namesrv-2:/home/nonroot"]
  broker-a:
    <<: *rmq
    command: ["broker", "--enable-proxy", "-c", "/etc/rmq/2m-2s-sync/broker-a.properties", "-n", "namesrv-1:9876;namesrv-2:9876", "--set", "brokerIP1=broker-a", "--set", "brokerIP2=broker-a", "--set", "mqttPort=1883", "--set", "amqpPort=5672", "--set", "listenPort=10911", "--set", "storePathRootDir=/home/nonroot/store", "--set", "metricsExporterType=PROM", "--set", "metricsPromExporterHost=0.0.0.0"]
    volumes: ["broker-a:/home/nonroot"]
    depends_on: [namesrv-1, namesrv-2]
  broker-a-s:
    <<: *rmq
    command: ["broker", "--enable-proxy", "-c", "/etc/rmq/2m-2s-sync/broker-a-s.properties", "-n", "namesrv-1:9876;namesrv-2:9876", "--set", "brokerIP1=broker-a-s", "--set", "brokerIP2=broker-a-s", "--set", "mqttPort=1883", "--set", "amqpPort=5672", "--set", "listenPort=10911", "--set", "storePathRootDir=/home/nonroot/store", "--set", "metricsExporterType=PROM", "--set", "metricsPromExporterHost=0.0.0.0"]
    volumes: ["broker-a-s:/home/nonroot"]
    depends_on: [broker-a]
  broker-b:
    <<: *rmq
    command: ["broker", "--enable-proxy", "-c", "/etc/rmq/2m-2s-sync/broker-b.properties", "-n", "namesrv-1:9876;namesrv-2:9876", "--set", "brokerIP1=broker-b", "--set", "brokerIP2=broker-b", "--set", "amqpPort=5672", "--set", "listenPort=10911", "--set", "storePathRootDir=/home/nonroot/store", "--set", "metricsExporterType=PROM", "--set", "metricsPromExporterHost=0.0.0.0"]
    volumes: ["broker-b:/home/nonroot"]
    depends_on: [namesrv-1, namesrv-2]
  broker-b-s:
    <<: *rmq
    command: ["broker", "--enable-proxy", "-c", "/etc/rmq/2m-2s-sync/broker-b-s.properties", "-n", "namesrv-1:9876;namesrv-2:9876", "--set", "brokerIP1=broker-b-s", "--set", "brokerIP2=broker-b-s", "--set", "amqpPort=5672", "--set", "listenPort=10911", "--set", "storePathRootDir=/home/nonroot/store", "--set", "metricsExporterType=PROM", "--set", "metricsPromExporterHost=0.0.0.0"]
    volumes: ["broker-b-s:/home/nonroot"]
    depends_on: [broker-b]
volumes:
  namesrv-1:
  namesrv-2:
  broker-a:
  broker-a-s:
  broker-b:
  broker-b-s:
