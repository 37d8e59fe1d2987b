"""PostgreSQL and Kafka on 127.0.0.1, for the trials of `oncegate-events`. Both take only TLS, with a
certificate that no machine trusts. Kafka also asks for SCRAM."""

import contextlib
import pwd
import shutil
import signal
import tempfile
from pathlib import Path

from certificates import make_certificates
from daemon import serve
from place import Command, free_ports, output_of

LOGIN, PASSWORD = "events", "of-the-broker"
# PostgreSQL refuses to run as root.
OWNER = pwd.getpwnam("nobody")
AS_OWNER = {"user": OWNER.pw_uid, "group": OWNER.pw_gid, "extra_groups": [], "cwd": "/"}
JAVA: Command = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", Path("target/events/kafka/*").absolute()]
# Topics are made by the first write, with one partition.
KAFKA = """\
node.id=1
process.roles=broker,controller
log.dirs={folder}/kafka
controller.listener.names=CONTROLLER
controller.quorum.voters=1@127.0.0.1:{controller}
inter.broker.listener.name=BROKERS
listeners=CLIENTS://127.0.0.1:{clients},BROKERS://127.0.0.1:{brokers},CONTROLLER://127.0.0.1:{controller}
listener.security.protocol.map=CLIENTS:SASL_SSL,BROKERS:PLAINTEXT,CONTROLLER:PLAINTEXT
ssl.keystore.type=PEM
ssl.keystore.location={folder}/both.pem
sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.clients.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
offsets.topic.num.partitions=1
offsets.topic.replication.factor=1
group.initial.rebalance.delay.ms=0
log.cleaner.dedupe.buffer.size=2097152
"""
# The low three bits of this byte of a record batch name its codec.
CODEC_BYTE = 22
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")


def postgres_program(name: str) -> Path:
    """From where Debian has the newest version."""
    return max(Path("/usr/lib/postgresql").glob(f"*/bin/{name}"), key=lambda path: float(path.parts[-3]))


class Servers:
    """Each server is stopped when `stack` closes."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.stack = stack
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.postgres, self.kafka, self.brokers, self.controller = free_ports(4)
        self.authority = make_certificates(self.folder).read_text()
        for path in (self.folder, *self.folder.iterdir()):
            shutil.chown(path, OWNER.pw_uid, OWNER.pw_gid)
        self._start_postgres()
        self._start_kafka()

    def _start_postgres(self) -> None:
        data = self.folder / "postgres"
        initdb: Command = [postgres_program("initdb"), "--no-sync", "--auth=trust", "--no-locale", "--encoding=UTF8"]
        output_of([*initdb, "--username", LOGIN, "-D", data], **AS_OWNER)
        (data / "pg_hba.conf").write_text("hostssl all all 127.0.0.1/32 trust\n")
        command = [str(postgres_program("postgres")), "-D", str(data), "-h", "127.0.0.1", "-p", str(self.postgres), "-k", "", "-F"]
        command += ["--ssl=on", f"--ssl_cert_file={self.folder}/server.pem", f"--ssl_key_file={self.folder}/server.key"]
        serve(self.stack, self.folder, command, "ready to accept connections", signal.SIGQUIT, **AS_OWNER)

    def _start_kafka(self) -> None:
        file = self.folder / "server.properties"
        file.write_text(KAFKA.format(folder=self.folder, clients=self.kafka, brokers=self.brokers, controller=self.controller))
        login = f"--add-scram=SCRAM-SHA-512=[name={LOGIN},password={PASSWORD}]"
        # The cluster's id is any 16 bytes in this form.
        output_of([*JAVA, "kafka.tools.StorageTool", "format", "-t", "AAAAAAAAQACAAAAAAAAAAA", "-c", file, login])
        serve(self.stack, self.folder, [*JAVA, "kafka.Kafka", file], self.kafka, cwd=self.folder)

    def sql(self, database: str, statements: str) -> str:
        psql: Command = [postgres_program("psql"), "--no-psqlrc", "--quiet", "--tuples-only", "--set=ON_ERROR_STOP=1"]
        return output_of([*psql, self.url(database)], input=statements)

    def url(self, database: str) -> str:
        return f"postgres://{LOGIN}@127.0.0.1:{self.postgres}/{database}?sslmode=require"

    def codec(self, topic: str) -> str:
        """How the first record of a topic is compressed in the broker's file."""
        [segment] = (self.folder / f"kafka/{topic}-0").glob("*.log")
        return CODECS[segment.read_bytes()[CODEC_BYTE] & 7]
