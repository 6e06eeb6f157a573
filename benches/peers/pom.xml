<!-- The jars of HelixNode.java. Those of Pulsar come from scripts/pulsar/cluster. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>local</groupId>
  <artifactId>helix-jars</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.helix</groupId>
      <artifactId>helix-core</artifactId>
      <version>2.0.1</version>
    </dependency>
  </dependencies>
</project>
