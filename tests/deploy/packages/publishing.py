"""The trials of deploy/publish.sh, with a real registry and a stand-in for GitHub. Both need TLS and a login."""

import contextlib
import hashlib
import json
import os
import tempfile
import threading
from collections.abc import Callable
from pathlib import Path

import forge
import yaml
from certificates import make_certificates
from daemon import serve
from documents import sha256
from place import ARCHITECTURES, Failed, expect, free_ports, output_of

from gateway import HELM

USER, PASSWORD = "publisher", "of-the-registry"
# An owner on GitHub may have capitals in its name, and an image may not.
OWNER = "Example"
NAMES = ("oncegate", "oncegate-events")


class Publisher:
    """The servers are stopped when `stack` closes."""

    def __init__(self, stack: contextlib.ExitStack, packages: Path, version: str) -> None:
        self.packages, self.version = packages, version
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        [port] = free_ports(1)
        self.host = f"127.0.0.1:{port}"
        self.registry = f"{self.host}/{OWNER.lower()}"
        # Nothing else of this process, so that no real login and no proxy is used.
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(self.folder),
            "SSL_CERT_FILE": str(make_certificates(self.folder)),
            "GH_ENTERPRISE_TOKEN": forge.TOKEN,
            "REGISTRY_USER": USER,
            "REGISTRY_PASSWORD": PASSWORD,
        }
        self._start_registry(stack, port)
        self.forge = stack.enter_context(forge.Forge(self.folder / "both.pem", f"v{version}"))
        threading.Thread(target=self.forge.serve_forever).start()
        stack.callback(self.forge.shutdown)

    def _start_registry(self, stack: contextlib.ExitStack, port: int) -> None:
        # The registry takes only passwords that are hashed with bcrypt.
        hashed = output_of(["perl", "-e", "print crypt($ARGV[0], $ARGV[1])", PASSWORD, "$2b$04$" + "." * 22])
        (self.folder / "users").write_text(f"{USER}:{hashed}\n")
        settings = {
            "version": 0.1,
            "storage": {"filesystem": {"rootdirectory": "registry"}},
            "auth": {"htpasswd": {"realm": "trial", "path": "users"}},
            "http": {"addr": self.host, "tls": {"certificate": "server.pem", "key": "server.key"}},
        }
        (self.folder / "registry.yml").write_text(yaml.safe_dump(settings))
        serve(stack, self.folder, ["docker-registry", "serve", "registry.yml"], port, cwd=self.folder, env={})

    def publish(self, packages: Path, **environment: str) -> str:
        command = ["deploy/publish.sh", str(packages), f"{self.host}/{OWNER}", f"{self.forge.url}/{forge.REPOSITORY}"]
        return output_of(command, env=self.environment | environment)

    def skopeo(self, *arguments: str) -> str:
        return output_of(["skopeo", *arguments], env=self.environment)

    def state(self) -> object:
        """Differs after each change of the registry or the forge."""
        return self.forge.changes, {file: file.stat().st_mtime_ns for file in (self.folder / "registry").rglob("*")}

    def expect_refusal(self, words: str, packages: Path, **environment: str) -> None:
        try:
            self.publish(packages, **environment)
        except Failed as failure:
            if words not in str(failure):
                raise
        else:
            raise Failed(f"it published, instead of saying {words!r}")

    def try_first_run(self, _file: Path, _empty: Path) -> None:
        """Mistakes publish nothing. A run that was interrupted is completed by the next."""
        self.expect_refusal("invalid username/password", self.packages, REGISTRY_PASSWORD="wrong")
        self.expect_refusal("cannot read the release", self.packages, GH_ENTERPRISE_TOKEN="wrong")
        tag, self.forge.tag = self.forge.tag, "another"
        self.expect_refusal("doesn't exist", self.packages)
        expect("what the mistakes have changed", self.state(), (0, {}))

        self.forge.tag, self.forge.refused = tag, f"oncegate-{self.version}.tgz"
        self.expect_refusal("Validation Failed", self.packages)
        expect("whether the interrupted release is a draft", self.forge.release and self.forge.release["draft"], True)
        self.forge.refused = None
        said = self.publish(self.packages)
        expect("whether the release is a draft", self.forge.release and self.forge.release["draft"], False)
        digests = {file.name: sha256(file) for file in self.packages.iterdir()}
        expect(
            "its files", {name: hashlib.sha256(file).hexdigest() for name, file in self.forge.assets.items()}, digests
        )
        for name in (*NAMES, "charts/oncegate"):
            manifest = self.folder / f"registry/docker/registry/v2/repositories/{OWNER.lower()}/{name}/_manifests"
            link = manifest / f"tags/{self.version}/current/link"
            digests[f"{self.registry}/{name}"] = link.read_text().removeprefix("sha256:")
        expect("the digests for signing", {line.split()[1]: line.split()[0] for line in said.splitlines()}, digests)

    def try_later_runs(self, _file: Path, empty: Path) -> None:
        """Neither the same files nor other ones change what is published."""
        before = self.state()
        self.publish(self.packages)
        version = self.version
        chart = empty / f"oncegate-{version}.tgz"
        output_of(
            [HELM, "package", "deploy/helm/oncegate", "-d", empty, "--version", version, "--app-version", "other"]
        )
        others = {
            f"/oncegate:{version}": (
                f"oncegate-{version}-oci.tar",
                self.packages / f"oncegate-events-{version}-oci.tar",
            ),
            f"/charts/oncegate:{version}": (chart.name, chart),
            f"the release v{version} (SHA256SUMS)": (f"oncegate-{version}-site.tar.gz", chart),
        }
        for refused, (name, content) in others.items():
            other = Path(tempfile.mkdtemp(dir=empty))
            for file in self.packages.iterdir():
                (other / file.name).symlink_to(content if file.name == name else file)
            self.expect_refusal("have changed since", other)
            (other / "SHA256SUMS").unlink()
            sums = "".join(f"{sha256(file)}  {file.name}\n" for file in sorted(other.iterdir()))
            (other / "SHA256SUMS").write_text(sums)
            self.expect_refusal(f"{refused} is published with other content", other)
        expect("whether later runs have changed something", self.state() != before, False)

    def try_image(
        self, name: str, processor: str, trial: Callable[[Path, Path], None], file: Path, empty: Path
    ) -> None:
        """The registry has this file's image. Pulled for a processor, it passes that processor's trial."""
        address, login = f"docker://{self.registry}/{name}:{self.version}", f"{USER}:{PASSWORD}"
        [packed] = json.loads(output_of(["tar", "--extract", "--to-stdout", "--file", file, "index.json"]))["manifests"]
        index = self.skopeo("inspect", "--raw", "--creds", login, address)
        expect("the digest in the registry", f"sha256:{hashlib.sha256(index.encode()).hexdigest()}", packed["digest"])
        pulled = empty / "pulled.tar"
        self.skopeo(
            "--override-arch",
            ARCHITECTURES[processor],
            "copy",
            "--src-creds",
            login,
            address,
            f"docker-archive:{pulled}",
        )
        trial(pulled, empty)

    def try_chart(self, _file: Path, empty: Path) -> None:
        """By default, the chart in the registry runs the images in the registry."""
        login = ["--username", USER, "--password", PASSWORD]
        address = f"oci://{self.registry}/charts/oncegate"
        output_of([HELM, "pull", address, "--version", self.version, *login, "-d", empty], env=self.environment)
        values = ["--set=secrets.adminToken=known-to-operators,secrets.storePassword=of-the-store,events.enabled=true"]
        values += ["--set-file=policies.demo\\.toml=policies/demo.toml", "--set=events.config=edition = 2"]
        rendered = output_of([HELM, "template", empty / f"oncegate-{self.version}.tgz", *values])
        images = {line.split('"')[1] for line in rendered.splitlines() if line.lstrip(" -").startswith("image:")}
        expect("its images", images, {f"{self.registry}/{name}:{self.version}" for name in NAMES})
