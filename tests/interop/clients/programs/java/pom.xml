<!-- The HTTP clients for Java that `make clients` tries beside the one of the JDK. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>oncegate</groupId>
  <artifactId>clients</artifactId>
  <version>1</version>
  <dependencies>
    <!-- First, so that its release of SLF4J counts. Without it Apache's client complains that it cannot log. -->
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-nop</artifactId>
      <version>2.0.20</version>
    </dependency>
    <dependency>
      <groupId>org.apache.httpcomponents.client5</groupId>
      <artifactId>httpclient5</artifactId>
      <version>5.7</version>
    </dependency>
    <dependency>
      <groupId>com.squareup.okhttp3</groupId>
      <artifactId>okhttp-jvm</artifactId>
      <version>5.5.1</version>
    </dependency>
  </dependencies>
</project>
