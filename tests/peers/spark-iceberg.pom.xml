<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>peers</groupId><artifactId>spark-iceberg</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.iceberg</groupId><artifactId>iceberg-spark-runtime-3.5_2.12</artifactId><version>1.12.0</version></dependency>
  </dependencies>
</project>
