import com.google.protobuf.Descriptors;
import com.google.protobuf.DynamicMessage;
import io.confluent.kafka.schemaregistry.avro.AvroSchema;
import io.confluent.kafka.schemaregistry.avro.AvroSchemaProvider;
import io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import io.confluent.kafka.schemaregistry.client.rest.entities.SchemaReference;
import io.confluent.kafka.schemaregistry.protobuf.ProtobufSchema;
import io.confluent.kafka.schemaregistry.protobuf.ProtobufSchemaProvider;
import io.confluent.kafka.serializers.KafkaAvroDeserializer;
import io.confluent.kafka.serializers.KafkaAvroSerializer;
import io.confluent.kafka.serializers.protobuf.KafkaProtobufDeserializer;
import io.confluent.kafka.serializers.protobuf.KafkaProtobufSerializer;
import java.util.List;
import java.util.Map;
import org.apache.avro.generic.GenericData;
import org.apache.avro.generic.GenericRecord;

/** Confluent's Java serializers, with schemas that refer to others: `Registry URL`. */
public class Registry {
    static void that(boolean holds, Object said) {
        if (!holds) {
            throw new AssertionError(said);
        }
    }

    static CachedSchemaRegistryClient client(String url) {
        return new CachedSchemaRegistryClient(
            List.of(url), 100, List.of(new AvroSchemaProvider(), new ProtobufSchemaProvider()), Map.of());
    }

    static void avro(String url) throws Exception {
        String money = "{\"type\":\"record\",\"name\":\"Money\",\"namespace\":\"shop\",\"fields\":[{\"name\":\"units\",\"type\":\"long\"}]}";
        String price = "{\"type\":\"record\",\"name\":\"Price\",\"namespace\":\"shop\",\"fields\":[{\"name\":\"of\",\"type\":\"shop.Money\"}]}";
        CachedSchemaRegistryClient client = client(url);
        client.register("money", new AvroSchema(money));
        List<SchemaReference> references = List.of(new SchemaReference("shop.Money", "money", 1));
        AvroSchema schema = new AvroSchema(price, references, Map.of("shop.Money", money), null);
        int id = client.register("prices-value", schema);
        GenericRecord inner = new GenericData.Record(schema.rawSchema().getField("of").schema());
        inner.put("units", 7L);
        GenericRecord record = new GenericData.Record(schema.rawSchema());
        record.put("of", inner);
        Map<String, ?> latest = Map.of("schema.registry.url", url, "auto.register.schemas", false, "use.latest.version", true);
        byte[] data = new KafkaAvroSerializer(client, latest).serialize("prices", record);
        that(data[0] == 0 && data[4] == id, "framed by " + data[4]);
        Object back = new KafkaAvroDeserializer(client(url), latest).deserialize("prices", data);
        that(back.equals(record), back);
    }

    static void protobuf(String url) throws Exception {
        String money = "syntax = \"proto3\"; package shop; message Money { int64 units = 1; }";
        String price = "syntax = \"proto3\"; package shop; import \"money.proto\"; import \"google/protobuf/timestamp.proto\";"
            + " message Price { Money of = 1; google.protobuf.Timestamp at = 2; }";
        List<SchemaReference> references = List.of(new SchemaReference("money.proto", "money.proto", 1));
        ProtobufSchema schema = new ProtobufSchema(price, references, Map.of("money.proto", money), null, null);
        Descriptors.Descriptor descriptor = schema.toDescriptor("shop.Price");
        Descriptors.FieldDescriptor of = descriptor.findFieldByName("of");
        DynamicMessage inner = DynamicMessage.newBuilder(of.getMessageType())
            .setField(of.getMessageType().findFieldByName("units"), 7L).build();
        DynamicMessage message = DynamicMessage.newBuilder(descriptor).setField(of, inner).build();
        Map<String, ?> settings = Map.of("schema.registry.url", url);
        byte[] data = new KafkaProtobufSerializer<DynamicMessage>(client(url), settings).serialize("costs", message);
        DynamicMessage back = new KafkaProtobufDeserializer<DynamicMessage>(client(url), settings).deserialize("costs", data);
        that(back.toString().equals(message.toString()), back);
        that(client(url).getAllSubjects().contains("money.proto"), "the import has no subject");
    }

    public static void main(String[] arguments) throws Exception {
        avro(arguments[0]);
        protobuf(arguments[0]);
        System.out.println("held: registry");
    }
}
