# SPDX-License-Identifier: Apache-2.0
"""Publishes with each protocol version and transport of Paho, and prints the answers. Argument: the port."""
import sys

from paho.mqtt import client as mqtt

for name, protocol, transport in ("python3", mqtt.MQTTv311, "websockets"), ("python5", mqtt.MQTTv5, "tcp"):
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, name, protocol=protocol, transport=transport)
    client.on_connect = lambda client, *_: client.subscribe(f"down/{name}/#", 1)
    client.on_subscribe = lambda client, *_: client.publish(f"up/{name}/temp", "21", qos=2)

    @client.message_callback()
    def on_message(client, _, message):
        print(message.topic, message.payload.decode(), flush=True)
        client.disconnect()

    client.connect("127.0.0.1", int(sys.argv[1]))
    client.loop_forever()
