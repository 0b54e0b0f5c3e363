<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>peers</groupId><artifactId>spark-formats</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.spark</groupId><artifactId>spark-avro_2.12</artifactId><version>3.5.10</version></dependency>
    <dependency><groupId>org.apache.spark</groupId><artifactId>spark-protobuf_2.12</artifactId><version>3.5.10</version></dependency>
  </dependencies>
</project>
