import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Utils;

/** Prints a line for each properties file: the values that a client with these properties wrote and read, or its error. */
public class Logins {
    public static void main(String[] files) throws Exception {
        for (String file : files) {
            try {
                System.out.println(roundTrip(Utils.loadProps(file)));
            } catch (ExecutionException | KafkaException error) {
                System.out.println(error + ", caused by " + error.getCause());
            }
        }
    }

    static String roundTrip(Properties properties) throws Exception {
        String topic = (String) properties.remove("topic");
        int records = Integer.parseInt((String) properties.remove("records"));
        try (var consumer = new KafkaConsumer<>(properties, new StringDeserializer(), new StringDeserializer())) {
            consumer.partitionsFor(topic);
            try (var producer = new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer())) {
                for (int n = 0; n < records; n++) {
                    producer.send(new ProducerRecord<>(topic, Integer.toString(n))).get();
                    Thread.sleep(20);
                }
            }

            consumer.assign(List.of(new TopicPartition(topic, 0)));
            consumer.seekToBeginning(consumer.assignment());
            List<String> values = new ArrayList<>();
            while (values.size() < records) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> values.add(record.value()));
            }
            return String.join(" ", values);
        }
    }
}
