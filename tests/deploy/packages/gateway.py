"""The trials of the gateway, one for each package that has it.

The main job: a first request is executed, its repeat gets the stored answer, and the same key with another
body is refused. Each package brings the program, the policy and the small payments service that this needs.
Nothing else is in the place: no library, no shell, no /proc.
"""

import contextlib
import email.message
import json
import os
import pathlib
import platform
import subprocess
import time
import typing
import urllib.error
import urllib.request
import uuid

import yaml
from place import USER, Debian, Failed, Image, Place, expect, free_ports, unpack

# Free loopback ports.
ADDRESSES = {"ONCEGATE_LISTENER__ADDRESS": "127.0.0.1:0", "ONCEGATE_ADMIN__ADDRESS": "127.0.0.1:0"}
# QEMU translates code when it first runs. A plugin's first call then takes more than the default limit of 100 ms.
EMULATED = {"ONCEGATE_PLUGIN_LIMITS__WALL_TIME": "10s"}
# Where the payments service is in the policies that are shipped.
ENDPOINT = "http://127.0.0.1:9001"
HELM = "target/deploy-check/bin/helm"


def variables(processor: str) -> dict[str, str]:
    """The settings that differ from the package's defaults."""
    return ADDRESSES if processor == platform.machine() else ADDRESSES | EMULATED


def ask(
    url: str, method: str = "GET", headers: dict[str, str] | None = None, body: bytes | None = None
) -> tuple[int, email.message.Message, bytes]:
    """Status, headers and body, whatever the status."""
    request = urllib.request.Request(url, method=method, headers=headers or {}, data=body)
    # Without the proxy that the environment may name.
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(request) as answer:
            return answer.status, answer.headers, answer.read()
    except urllib.error.HTTPError as answer:
        return answer.code, answer.headers, answer.read()


def charges(payments: str) -> int:
    return int(json.loads(ask(f"{payments}/v1/payments")[2])["charges_so_far"])


def main_job(gateway: str, payments: str) -> None:
    def charge(amount: int) -> tuple[tuple[int, str], bytes]:
        headers = {"Content-Type": "application/json", "X-Api-Key": "shop", "Idempotency-Key": '"order-1"'}
        status, said, body = ask(f"{gateway}/v1/payments", "POST", headers, json.dumps({"amount": amount}).encode())
        return (status, said["Idempotency-Status"]), body

    first, answer = charge(500)
    expect("the first request", first, (201, "fresh"))
    expect("its repeat", charge(500), ((201, "replayed"), answer))
    expect("the key with another body", charge(900)[0], (422, "mismatch"))
    expect("charges", charges(payments), 1)


def expect_notices(file: pathlib.Path) -> None:
    expect(f"the notice of AWS-LC in {file.name}", "the C library AWS-LC" in file.read_text(), True)


def write_policy(example: pathlib.Path, policy: pathlib.Path, payments: str) -> None:
    """What a user does: copies an example and changes where the API is."""
    text = example.read_text()
    if ENDPOINT not in text:
        raise Failed(f"{example} does not name {ENDPOINT}")
    policy.write_text(text.replace(ENDPOINT, payments))
    policy.chmod(0o644)


@contextlib.contextmanager
def from_archive(processor: str, file: pathlib.Path, empty: pathlib.Path) -> typing.Iterator[tuple[str, str]]:
    """Gives the addresses of the gateway and of the payments service."""
    folder = unpack(file, empty)
    expect_notices(folder / "THIRD-PARTY-NOTICES")
    place = Place(directory=folder, environment=variables(processor), processor=processor)
    with place.payments("./oncegate") as payments:
        (folder / "my-policies").mkdir()
        write_policy(folder / "policies/demo.toml", folder / "my-policies/payments.toml", payments)
        place.run("./oncegate", "check", "--config", "my-policies")
        with place.gateway(["./oncegate", "serve", "--config", "my-policies"]) as [gateway, _]:
            yield gateway, payments


def try_archive(processor: str, file: pathlib.Path, empty: pathlib.Path) -> None:
    with from_archive(processor, file, empty) as (gateway, payments):
        main_job(gateway, payments)


def try_debian(processor: str, file: pathlib.Path, root: pathlib.Path) -> None:
    package = Debian(file, root, "oncegate", processor)
    expect_notices(root / "usr/share/doc/oncegate/copyright")
    state = root / "var/lib" / package.service["StateDirectory"]
    state.mkdir(mode=int(package.service["StateDirectoryMode"], 8))
    os.chown(state, USER, USER)
    place = package.place(variables(processor))

    policy = root / "etc/oncegate/payments.toml"
    with place.payments("/usr/bin/oncegate") as payments:
        write_policy(root / "usr/share/doc/oncegate/policies/demo.toml", policy, payments)
        with place.gateway(package.command) as [gateway, _]:
            main_job(gateway, payments)
    package.purge()
    left = [path.exists() for path in (root / "usr/bin/oncegate", policy, state / "data")]
    expect("program, policy and records after the removal", left, [False, True, True])


class GatewayImage(Image):
    """Its programs listen on free loopback ports, whatever the image or the chart says."""

    def place(self, environment: dict[str, str]) -> Place:
        return super().place(environment | variables(self.processor))


def try_image(processor: str, file: pathlib.Path, scratch: pathlib.Path) -> None:
    image = GatewayImage(file, scratch, processor)
    expect_notices(image.root / "usr/share/doc/oncegate/copyright")
    place = image.place({})
    with place.payments(image.command[0]) as payments:
        write_policy(pathlib.Path("policies/demo.toml"), image.mount("/etc/oncegate") / "payments.toml", payments)
        with place.gateway(image.command) as [gateway, _]:
            main_job(gateway, payments)


@contextlib.contextmanager
def redis(password: str, directory: pathlib.Path) -> typing.Iterator[str]:
    [port] = free_ports(1)
    place = Place(directory=directory, environment=dict(os.environ))
    settings = pathlib.Path("deploy/redis/always.conf").absolute().as_posix()
    command = ["redis-server", settings, "--bind", "127.0.0.1", "--port", str(port), "--requirepass", password]
    with place.running(command, "Ready to accept connections"):
        yield f"redis://127.0.0.1:{port}"


def try_chart(image_file: pathlib.Path, file: pathlib.Path, scratch: pathlib.Path) -> None:
    """Does what a node does with the rendered manifests: the pod's image, environment and volumes."""
    (scratch / "redis").mkdir()
    image = GatewayImage(image_file, scratch, platform.machine())
    program = image.command[0]
    policy = scratch / "payments.toml"
    with image.place({}).payments(program) as payments, redis("of-the-store", scratch / "redis") as store:
        write_policy(pathlib.Path("policies/demo.toml"), policy, payments)
        values = {"store.url": store, "store.username": "default"}
        values |= {"secrets.storePassword": "of-the-store", "secrets.adminToken": "known-to-operators"}
        command = [HELM, "template", "oncegate", str(file), "--set-file", f"policies.payments\\.toml={policy}"]
        for name, text in values.items():
            command += ["--set", f"{name}={text}"]
        rendered = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
        found = {(each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(rendered) if each}

        pod = found["Deployment", "oncegate"]["spec"]["template"]["spec"]
        [container] = pod["containers"]

        def value(variable: dict[str, str]) -> str:
            # The only variable without a value is the pod's id.
            return variable.get("value", str(uuid.uuid4()))

        def files(volume: dict[str, typing.Any]) -> typing.Any:
            if "configMap" in volume:
                return found["ConfigMap", volume["configMap"]["name"]]["data"]
            return found["Secret", volume["secret"]["secretName"]]["stringData"] if "secret" in volume else {}

        place = image.place({variable["name"]: value(variable) for variable in container["env"]})
        volumes = {volume["name"]: volume for volume in pod["volumes"]}
        for mount in container["volumeMounts"]:
            directory = image.mount(mount["mountPath"])
            if "emptyDir" in volumes[mount["name"]]:
                directory.chmod(0o777)
            for name, text in files(volumes[mount["name"]]).items():
                (directory / name).write_text(text)
        place.run(program, "check", "--config", "/etc/oncegate")
        with place.gateway(image.command) as [gateway, admin]:
            probes = [admin + container[probe]["httpGet"]["path"] for probe in ("livenessProbe", "readinessProbe")]
            expect("the liveness probe", ask(probes[0])[0], 200)
            while ask(probes[1])[0] != 200:
                time.sleep(0.1)
            expect("the admin port without its token", ask(f"{admin}/status")[0], 401)
            main_job(gateway, payments)
