<?xml version="1.0" encoding="UTF-8"?>
<!-- Kotlin's Maven plugin cannot build WebAssembly, so this calls the compiler itself. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>plugin</groupId>
  <artifactId>order-key</artifactId>
  <version>1.0.0</version>
  <packaging>pom</packaging>

  <properties>
    <kotlin.version>2.4.21</kotlin.version>
    <kotlin.compiler>org.jetbrains.kotlin.cli.js.KotlinWasmCompiler</kotlin.compiler>
  </properties>

  <dependencies>
    <dependency>
      <groupId>org.jetbrains.kotlin</groupId>
      <artifactId>kotlin-stdlib-wasm-wasi</artifactId>
      <version>${kotlin.version}</version>
      <type>klib</type>
    </dependency>
    <dependency>
      <groupId>org.jetbrains.kotlin</groupId>
      <artifactId>kotlin-compiler-embeddable</artifactId>
      <version>${kotlin.version}</version>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-enforcer-plugin</artifactId>
        <version>3.8.0</version>
        <executions>
          <execution>
            <goals><goal>enforce</goal></goals>
            <configuration>
              <rules>
                <requireJavaVersion><version>25</version></requireJavaVersion>
                <requireMavenVersion><version>3.10</version></requireMavenVersion>
              </rules>
            </configuration>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
        <executions>
          <execution>
            <id>libraries</id>
            <phase>initialize</phase>
            <goals><goal>build-classpath</goal></goals>
            <configuration>
              <includeTypes>klib</includeTypes>
              <outputProperty>libraries</outputProperty>
            </configuration>
          </execution>
          <execution>
            <id>compiler</id>
            <phase>initialize</phase>
            <goals><goal>build-classpath</goal></goals>
            <configuration>
              <includeTypes>jar</includeTypes>
              <outputProperty>compiler</outputProperty>
            </configuration>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <groupId>org.codehaus.mojo</groupId>
        <artifactId>exec-maven-plugin</artifactId>
        <version>3.8.1</version>
        <configuration>
          <executable>${java.home}/bin/java</executable>
        </configuration>
        <executions>
          <execution>
            <id>compile</id>
            <phase>compile</phase>
            <goals><goal>exec</goal></goals>
            <configuration>
              <commandlineArgs>
                -XX:TieredStopAtLevel=1 --enable-native-access=ALL-UNNAMED -cp "${compiler}" ${kotlin.compiler}
                -Xwasm-target=wasm-wasi -libraries "${libraries}"
                -ir-output-dir target/klib -ir-output-name plugin src
              </commandlineArgs>
            </configuration>
          </execution>
          <execution>
            <id>link</id>
            <phase>compile</phase>
            <goals><goal>exec</goal></goals>
            <configuration>
              <commandlineArgs>
                -XX:TieredStopAtLevel=1 --enable-native-access=ALL-UNNAMED -cp "${compiler}" ${kotlin.compiler}
                -Xwasm-target=wasm-wasi -libraries "${libraries}"
                -Xir-produce-js "-Xinclude=${project.basedir}/target/klib/plugin.klib" -Xir-dce
                -Xwasm-use-new-exception-proposal -Xwasm-enable-array-range-checks
                -ir-output-dir target -ir-output-name module
              </commandlineArgs>
            </configuration>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
