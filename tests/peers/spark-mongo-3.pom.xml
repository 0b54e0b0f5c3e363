<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>peers</groupId><artifactId>spark-mongo-3</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.mongodb.spark</groupId><artifactId>mongo-spark-connector_2.12</artifactId><version>3.0.2</version>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions></dependency>
  </dependencies>
</project>
