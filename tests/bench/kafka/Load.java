// SPDX-License-Identifier: Apache-2.0
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.ArrayBlockingQueue;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Takes the arguments "ADDRESS NODE_COUNT [DIRECTORY_OF_KEYS]". Reads lines "ID send|single|read TOPIC SECONDS
 * MAX_COUNT", and answers each with "ID COUNT NANOSECONDS P99_NANOSECONDS".
 */
public class Load {
  static final int PARTITIONS = 8;
  static final int BODY_BYTES = 256;
  /** Room for 32 records: Kafka's format adds about 9 bytes to each, and 100 to the batch. */
  static final int BATCH_BYTES = 100 + 32 * (BODY_BYTES + 9);

  /**
   * Each has a message in flight for every partition: 512 in all, as 8 connections with 64 requests each have.
   * A broker works on one request of a connection at a time, and a request holds one batch per partition. So a
   * single producer would get only 8 unbatched messages through each round trip to the replicas.
   */
  static final int SINGLE_PRODUCERS = 64;

  static volatile Exception failure;
  static long p99Nanos;
  static String[] arguments;

  public static void main(String[] args) throws Exception {
    arguments = args;
    Admin admin = Admin.create(settings("server", Map.of("default.api.timeout.ms", 170_000)));
    var producer = producer(Map.of("acks", "1", "batch.size", BATCH_BYTES, "buffer.memory", 4L << 20));
    List<KafkaProducer<byte[], byte[]>> singleProducers = new ArrayList<>();
    Set<String> topics = new HashSet<>();
    var input = new BufferedReader(new InputStreamReader(System.in));
    for (String line; (line = input.readLine()) != null; ) {
      String[] words = line.split(" ");
      String topic = words[2];
      if (topics.add(topic)) create(admin, topic);
      while (words[1].equals("single") && singleProducers.size() < SINGLE_PRODUCERS) {
        // Further requests would only wait in the socket, with fewer messages in each.
        var settings = Map.<String, Object>of(
            "acks", "all", "batch.size", 0, "linger.ms", 0, "max.in.flight.requests.per.connection", 1);
        var singleProducer = producer(settings);
        // Otherwise its first send blocks the load until it has connected.
        singleProducer.partitionsFor(topic);
        singleProducers.add(singleProducer);
      }
      long start = System.nanoTime();
      long end = start + (long) (Double.parseDouble(words[3]) * 1e9);
      long maxCount = Long.parseLong(words[4]);
      long count = switch (words[1]) {
        case "send" -> send(producer, topic, end, maxCount);
        case "single" -> sendSingly(singleProducers, topic, end);
        default -> read(topic, end, maxCount);
      };
      System.out.println(words[0] + " " + count + " " + (System.nanoTime() - start) + " " + p99Nanos);
    }
  }

  /** The given settings, and those that connect as a user. */
  static Map<String, Object> settings(String user, Map<String, Object> given) {
    var settings = new HashMap<>(given);
    settings.put("bootstrap.servers", arguments[0]);
    if (arguments.length < 3) return settings;
    settings.putAll(Map.of(
        "security.protocol", "SSL", "ssl.keystore.type", "PEM", "ssl.truststore.type", "PEM",
        "ssl.keystore.location", arguments[2] + "/" + user + ".keystore",
        "ssl.truststore.location", arguments[2] + "/ca.pem"));
    return settings;
  }

  static KafkaProducer<byte[], byte[]> producer(Map<String, Object> given) {
    return new KafkaProducer<>(settings("client", given), new ByteArraySerializer(), new ByteArraySerializer());
  }

  static void create(Admin admin, String topic) throws Exception {
    short nodeCount = Short.parseShort(arguments[1]);
    while (admin.describeCluster().nodes().get().size() < nodeCount) Thread.sleep(200);
    if (arguments.length > 2) {
      var resource = new ResourcePattern(ResourceType.TOPIC, topic, PatternType.LITERAL);
      var right = new AccessControlEntry("User:CN=client", "*", AclOperation.ALL, AclPermissionType.ALLOW);
      admin.createAcls(List.of(new AclBinding(resource, right))).all().get();
    }
    admin.createTopics(List.of(new NewTopic(topic, PARTITIONS, nodeCount))).all().get();
  }

  static long sendSingly(List<KafkaProducer<byte[], byte[]>> producers, String topic, long end) throws Exception {
    byte[] body = new byte[BODY_BYTES];
    new Random(1).nextBytes(body);
    int slotCount = producers.size() * PARTITIONS;
    var freeSlots = new ArrayBlockingQueue<>(slotCount, false, IntStream.range(0, slotCount).boxed().toList());
    List<Long> latencies = Collections.synchronizedList(new ArrayList<>());
    int count = 0;
    do {
      int slot = freeSlots.take();
      var record = new ProducerRecord<byte[], byte[]>(topic, slot % PARTITIONS, null, body);
      count++;
      long sent = System.nanoTime();
      producers.get(slot / PARTITIONS).send(record, (metadata, error) -> {
        if (error != null) failure = error;
        latencies.add(System.nanoTime() - sent);
        freeSlots.add(slot);
      });
    } while (System.nanoTime() < end);
    for (int taken = 0; taken < slotCount; taken++) freeSlots.take();
    if (failure != null) throw failure;
    Collections.sort(latencies);
    p99Nanos = latencies.get((int) (count * 99L / 100));
    return count;
  }

  static long send(KafkaProducer<byte[], byte[]> producer, String topic, long end, long maxCount) throws Exception {
    byte[] body = new byte[BODY_BYTES];
    new Random(1).nextBytes(body);
    long count = 0;
    do {
      producer.send(new ProducerRecord<>(topic, body), (metadata, error) -> {
        if (error != null) failure = error;
      });
    } while (++count < maxCount && System.nanoTime() < end);
    producer.flush();
    if (failure != null) throw failure;
    return count;
  }

  /** A fetch that finds nothing is not held, so that it does not delay the consumer's close. */
  static long read(String topic, long end, long maxCount) {
    var settings = settings(
        "client", Map.of("auto.offset.reset", "earliest", "receive.buffer.bytes", 2 << 20, "fetch.max.wait.ms", 10));
    try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
      consumer.assign(IntStream.range(0, PARTITIONS).mapToObj(at -> new TopicPartition(topic, at)).toList());
      long count = 0;
      while (count == 0 || count < maxCount && System.nanoTime() < end) {
        count += consumer.poll(Duration.ofMillis(100)).count();
      }
      return count;
    }
  }
}
