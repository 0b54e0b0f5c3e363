// Java's share consumer and admin client against a broker: `ShareGroups STORY BOOTSTRAP` ends with an error where the story does not hold.
import static org.apache.kafka.clients.consumer.AcknowledgeType.*;

import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.Function;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;

public class ShareGroups {
    static final String RESET = "share.auto.offset.reset", LOCK = "share.record.lock.duration.ms";
    static String bootstrap;
    static Admin admin;

    static void equal(Object found, Object expected) {
        if (!Objects.equals(found, expected)) throw new AssertionError("expected " + expected + ", found " + found);
    }

    /** Tries until the condition holds; Apache Kafka answers a change before all its parts know of it. */
    static void until(String what, Callable<Boolean> holds) throws Exception {
        Exception last = null;
        for (long deadline = System.nanoTime() + 120_000_000_000L; System.nanoTime() < deadline; Thread.sleep(20)) {
            try {
                if (holds.call()) return;
            } catch (ExecutionException error) {
                last = error;
            }
        }
        throw new AssertionError("waited in vain for " + what, last);
    }

    static Class<?> errorOf(KafkaFuture<?> future) throws Exception {
        try {
            future.get();
            return null;
        } catch (ExecutionException error) {
            return error.getCause().getClass();
        }
    }

    static Map<String, Object> settings(String... pairs) {
        Map<String, Object> all = new HashMap<>(Map.of("bootstrap.servers", bootstrap));
        for (int at = 0; at < pairs.length; at += 2) all.put(pairs[at], pairs[at + 1]);
        return all;
    }

    static KafkaProducer<String, String> producer(String... pairs) {
        return new KafkaProducer<>(settings(pairs), new StringSerializer(), new StringSerializer());
    }

    /** A topic and a share group of one name. */
    record Queue(String name) {
        Queue create(int partitions) throws Exception {
            admin.createTopics(List.of(new NewTopic(name, Optional.of(partitions), Optional.empty()))).all().get();
            return this;
        }

        Queue set(String key, String value) throws Exception {
            var group = new ConfigResource(ConfigResource.Type.GROUP, name);
            admin.incrementalAlterConfigs(Map.of(group, List.of(new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET)))).all().get();
            until(key, () -> value.equals(admin.describeConfigs(List.of(group)).all().get().get(group).get(key).value()));
            return this;
        }

        TopicPartition partition(int index) {
            return new TopicPartition(name, index);
        }

        /** One batch. */
        void send(int partition, String... values) {
            try (var producer = producer("linger.ms", "60000")) {
                for (String value : values) producer.send(new ProducerRecord<>(name, partition, null, value));
            }
        }

        KafkaShareConsumer<String, String> consumer(String... pairs) {
            var all = new HashMap<String, Object>(Map.of("group.id", name, "share.acknowledgement.mode", "explicit", "fetch.max.wait.ms", 50));
            all.putAll(settings(pairs));
            var consumer = new KafkaShareConsumer<>(all, new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of(name));
            return consumer;
        }

        Map<TopicPartition, SharePartitionOffsetInfo> offsets() throws Exception {
            return admin.listShareGroupOffsets(Map.of(name, new ListShareGroupOffsetsSpec())).partitionsToOffsetInfo(name).get();
        }

        /** A write of share state has the start offset from before its acknowledgements, so the stored one may be behind. */
        void awaitProgress(long start, long lag) throws Exception {
            until("a start offset of at most " + start + " and lag " + lag, () -> {
                var found = offsets().get(partition(0));
                return found != null && found.startOffset() <= start && found.lag().equals(Optional.of(lag));
            });
        }

        ShareGroupDescription describe() throws Exception {
            return admin.describeShareGroups(List.of(name)).all().get().get(name);
        }
    }

    static Queue queue(String name, String... values) throws Exception {
        var queue = new Queue(name).create(1).set(RESET, "earliest");
        queue.send(0, values);
        return queue;
    }

    static List<ConsumerRecord<String, String>> poll(ShareConsumer<String, String> consumer) throws Exception {
        var records = new ArrayList<ConsumerRecord<String, String>>();
        until("records", () -> {
            consumer.poll(Duration.ofMillis(200)).forEach(records::add);
            return !records.isEmpty();
        });
        return records;
    }

    /** Each value with its delivery count. */
    static String shown(List<ConsumerRecord<String, String>> records) {
        return records.stream().map(record -> record.value() + record.deliveryCount().get()).collect(Collectors.joining(" "));
    }

    static List<Class<?>> commit(ShareConsumer<String, String> consumer) {
        return consumer.commitSync().values().stream().flatMap(Optional::stream).<Class<?>>map(Object::getClass).toList();
    }

    /** Receives exactly these records, and acknowledges each as `verdict` says of its value. */
    static void expect(ShareConsumer<String, String> consumer, String expected, Function<String, AcknowledgeType> verdict) throws Exception {
        var all = new ArrayList<ConsumerRecord<String, String>>();
        while (all.size() < expected.split(" ").length) {
            var records = poll(consumer);
            records.forEach(record -> consumer.acknowledge(record, verdict.apply(record.value())));
            equal(commit(consumer), List.of());
            all.addAll(records);
        }
        equal(shown(all), expected);
    }

    static void expect(ShareConsumer<String, String> consumer, String expected) throws Exception {
        expect(consumer, expected, value -> ACCEPT);
    }

    static void implicit() throws Exception {
        var queue = queue("implicit", "a", "b");
        try (var consumer = queue.consumer("share.acknowledgement.mode", "implicit", "fetch.max.bytes", "1")) {
            equal(shown(poll(consumer)), "a1 b1");
            queue.awaitProgress(0, 2);
            queue.send(0, "c");
            equal(shown(poll(consumer)), "c1");
            queue.awaitProgress(2, 1);
            equal(commit(consumer), List.of());
            queue.awaitProgress(3, 0);
        }
    }

    static void releaseAndReject() throws Exception {
        var queue = queue("release", "a", "b", "c").set("share.delivery.count.limit", "3");
        try (var consumer = queue.consumer()) {
            expect(consumer, "a1 b1 c1", Map.of("a", RELEASE, "b", ACCEPT, "c", REJECT)::get);
            queue.awaitProgress(0, 1);
            expect(consumer, "a2 a3", value -> RELEASE);
            queue.send(0, "d");
            expect(consumer, "d1");
            queue.awaitProgress(4, 0);
        }
    }

    static void renew() throws Exception {
        var queue = queue("renew", "a", "b");
        try (var consumer = queue.consumer()) {
            expect(consumer, "a1 b1", Map.of("a", RENEW, "b", ACCEPT)::get);
            expect(consumer, "a1");
            queue.awaitProgress(2, 0);
        }
    }

    static void recordLimit() throws Exception {
        var queue = queue("limit", "a", "b", "c", "d", "e");
        try (var consumer = queue.consumer("share.acquire.mode", "record_limit", "max.poll.records", "2")) {
            expect(consumer, "a1 b1");
            expect(consumer, "c1 d1 e1");
            queue.awaitProgress(5, 0);
        }
    }

    static void readCommitted() throws Exception {
        var queue = queue("committed").set("share.isolation.level", "read_committed");
        try (var producer = producer("transactional.id", "committed"); var consumer = queue.consumer()) {
            producer.initTransactions();
            for (String value : List.of("a", "x", "b")) {
                producer.beginTransaction();
                producer.send(new ProducerRecord<>(queue.name, value)).get();
                if (value.equals("x")) producer.abortTransaction();
                else producer.commitTransaction();
            }
            expect(consumer, "a1 b1");
        }
    }

    static void lockExpiry() throws Exception {
        var queue = queue("expiry", "a").set(LOCK, "1000");
        try (var slow = queue.consumer(); var other = queue.consumer()) {
            equal(poll(slow).get(0).value(), "a");
            // The slow consumer's client may fetch ahead, and so take one more delivery.
            equal(poll(other).get(0).deliveryCount().get() >= 2, true);
        }
    }

    /** What a closing consumer had not acknowledged comes again at once. */
    static void close() throws Exception {
        var queue = queue("close", "a", "b", "c");
        try (var consumer = queue.consumer()) {
            var records = poll(consumer);
            consumer.acknowledge(records.get(0), ACCEPT);
            consumer.acknowledge(records.get(1), RELEASE);
        }
        queue.awaitProgress(1, 2);
        try (var consumer = queue.consumer()) {
            expect(consumer, "b2 c2");
        }
    }

    /** By default a group begins at the end, but it reads an added partition from its start. */
    static void latestAndGrown() throws Exception {
        var queue = new Queue("latest").create(1);
        queue.send(0, "x");
        try (var consumer = queue.consumer()) {
            var received = new ArrayList<ConsumerRecord<String, String>>();
            until("a record that is sent after the group has begun", () -> {
                queue.send(0, "a");
                consumer.poll(Duration.ofMillis(200)).forEach(received::add);
                return !received.isEmpty();
            });
            equal(received.get(0).value(), "a");
        }
        admin.createPartitions(Map.of(queue.name, NewPartitions.increaseTo(2))).all().get();
        queue.send(1, "b");
        try (var consumer = queue.consumer("share.acknowledgement.mode", "implicit")) {
            until("the added partition", () -> shown(poll(consumer)).contains("b1"));
        }
    }

    static void byDurationAndDeletedRecords() throws Exception {
        var queue = new Queue("duration").create(1).set(RESET, "by_duration:PT1H");
        try (var producer = producer()) {
            producer.send(new ProducerRecord<>(queue.name, 0, System.currentTimeMillis() - 7_200_000, null, "x"));
        }
        queue.send(0, "a");
        try (var consumer = queue.consumer()) {
            expect(consumer, "a1", value -> RELEASE);
        }
        queue.send(0, "y");
        queue.send(0, "b");
        admin.deleteRecords(Map.of(queue.partition(0), RecordsToDelete.beforeOffset(3))).all().get();
        try (var consumer = queue.consumer()) {
            expect(consumer, "b1");
        }
    }

    static void topicComesAndGoes() throws Exception {
        var queue = new Queue("later").set(RESET, "earliest");
        try (var consumer = queue.consumer()) {
            for (String value : List.of("a", "b")) {
                until("no assignment", () -> consumer.poll(Duration.ofMillis(50)).isEmpty()
                    && queue.describe().members().iterator().next().assignment().topicPartitions().isEmpty());
                queue.create(1).send(0, value);
                expect(consumer, value + "1");
                admin.deleteTopics(List.of(queue.name)).all().get();
            }
        }
    }

    static void administration() throws Exception {
        var queue = queue("admin", "a", "b", "c");
        var second = Map.of(queue.partition(0), 1L);
        try (var consumer = queue.consumer("client.id", "worker")) {
            expect(consumer, "a1 b1 c1");
            var member = queue.describe().members().iterator().next();
            equal(member.clientId() + member.assignment().topicPartitions(), "worker[admin-0]");
            var listed = admin.listGroups(ListGroupsOptions.forShareGroups()).all().get().stream().filter(group -> group.groupId().equals("admin"));
            equal(listed.map(group -> group.protocol() + group.groupState().get()).toList(), List.of("shareStable"));
            equal(errorOf(admin.alterShareGroupOffsets(queue.name, second).all()), GroupNotEmptyException.class);
            equal(errorOf(admin.deleteShareGroups(List.of(queue.name)).all()), GroupNotEmptyException.class);
        }
        until("an empty group", () -> queue.describe().groupState() == GroupState.EMPTY);
        admin.alterShareGroupOffsets(queue.name, second).all().get();
        queue.awaitProgress(1, 2);
        try (var consumer = queue.consumer()) {
            expect(consumer, "b1 c1");
        }
        until("deleted offsets", () -> errorOf(admin.deleteShareGroupOffsets(queue.name, Set.of(queue.name)).all()) == null);
        equal(queue.offsets(), Map.of());
        try (var consumer = queue.consumer()) {
            expect(consumer, "a1 b1 c1");
        }
        until("a deleted group", () -> errorOf(admin.deleteShareGroups(List.of(queue.name)).all()) == null);
        equal(errorOf(admin.describeShareGroups(List.of(queue.name)).all()), GroupIdNotFoundException.class);
        try (var consumer = queue.consumer()) {
            expect(consumer, "a1 b1 c1");
        }
    }

    /** Three consumers work off a queue. It says `disturb` when they are busy, and feeds them until a line is typed. */
    static void work() throws Exception {
        var queue = new Queue("work").create(3).set(RESET, "earliest").set(LOCK, "2000").set("share.delivery.count.limit", "10");
        Set<String> seen = ConcurrentHashMap.newKeySet(), confirmed = ConcurrentHashMap.newKeySet();
        var finished = new CountDownLatch(1);
        Story worker = () -> {
            try (var consumer = queue.consumer("share.acquire.mode", "record_limit", "max.poll.records", "10")) {
                while (finished.getCount() > 0) {
                    var before = Set.copyOf(confirmed);
                    var records = consumer.poll(Duration.ofMillis(100));
                    for (var record : records) {
                        if (before.contains(record.value())) throw new AssertionError("after its confirmed acceptance: " + record);
                        seen.add(record.value());
                        consumer.acknowledge(record);
                    }
                    if (commit(consumer).isEmpty()) records.forEach(record -> confirmed.add(record.value()));
                }
            }
        };
        Story feeder = () -> {
            try (var producer = producer()) {
                int sent = 0;
                for (boolean said = false; System.in.available() == 0; sent++, Thread.sleep(5)) {
                    producer.send(new ProducerRecord<>(queue.name, sent % 3, null, "v" + sent));
                    if (!said && (said = confirmed.size() >= 100)) System.out.println("disturb");
                }
                int count = sent;
                until("no lag", () -> seen.size() == count && queue.offsets().values().stream().allMatch(one -> one.lag().equals(Optional.of(0L))));
            } finally {
                finished.countDown();
            }
        };
        together(worker, worker, worker, feeder);
    }

    interface Story {
        void tell() throws Exception;
    }

    static void together(Story... stories) throws Exception {
        var threads = new ExecutorCompletionService<Object>(Executors.newCachedThreadPool());
        for (Story story : stories) threads.submit(() -> { story.tell(); return null; });
        for (Story story : stories) threads.take().get();
    }

    public static void main(String[] arguments) {
        bootstrap = arguments[1];
        try {
            admin = Admin.create(settings());
            switch (arguments[0]) {
                case "delivery" -> together(ShareGroups::implicit, ShareGroups::releaseAndReject, ShareGroups::renew, ShareGroups::recordLimit,
                    ShareGroups::readCommitted, ShareGroups::lockExpiry, ShareGroups::close, ShareGroups::latestAndGrown,
                    ShareGroups::byDurationAndDeletedRecords, ShareGroups::topicComesAndGoes, ShareGroups::administration);
                case "work" -> work();
                default -> throw new IllegalArgumentException(arguments[0]);
            }
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.out.println("held: " + arguments[0]);
        System.exit(0);
    }
}
