"""Plays the scheduler and the kubelet: runs each pod of the namespace, and reports its status.

The order is the kubelet's. A sidecar's startup probe must pass before the next container starts. At the end all
`preStop` hooks run at once, each container gets SIGTERM after its hook, and a sidecar only when the others have
exited. Unlike the kubelet, this restarts nothing: a container that ends or fails its liveness probe is a fault.
"""

import contextlib
import pathlib
import subprocess
import threading
import time
import traceback
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from cluster import NAMESPACE, Cluster, Refused, Resource
from containers import Container, Image, Sandbox
from processes import FAULTS

PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"


class Probe:
    """A probe that is absent has passed."""

    def __init__(self, container: Container, kind: str) -> None:
        self.container, self.spec = container, container.spec.get(kind)
        self.due, self.failures, self.has_passed = 0.0, 0, self.spec is None

    def step(self) -> None:
        if self.spec and time.monotonic() >= self.due:
            self.due = time.monotonic() + self.spec["periodSeconds"]
            passed = self.container.act(self.spec, self.spec["timeoutSeconds"])
            self.failures = 0 if passed else self.failures + 1
            self.has_passed = passed or (self.has_passed and not self.has_failed())

    def has_failed(self) -> bool:
        return self.spec is not None and self.failures >= self.spec["failureThreshold"]


class Pod(threading.Thread):
    def __init__(self, kubelet: Kubelet, resource: Resource) -> None:
        super().__init__(name=resource["metadata"]["name"])
        self.kubelet, self.spec, self.labels = kubelet, resource["spec"], resource["metadata"]["labels"]
        self.sandbox = Sandbox(kubelet.cluster, resource, kubelet.directory / self.name, kubelet.services)
        self.containers: list[Container] = []
        self.is_ready = False
        self.deleted = threading.Event()
        # What happened to the containers, in order.
        self.events: list[str] = []

    def run(self) -> None:
        try:
            binding = {
                "apiVersion": "v1",
                "kind": "Binding",
                "metadata": {"name": self.name},
                "target": {"name": "node"},
            }
            self.kubelet.cluster.call("POST", f"{PODS}/{self.name}/binding", binding)
            self.sandbox.update_volumes()
            for spec in [*self.spec.get("initContainers", []), *self.spec["containers"]]:
                self._start(spec)
            if self.spec["restartPolicy"] == "Never":
                self._report(
                    "Failed" if any(container.process.wait() for container in self.containers) else "Succeeded"
                )
                self.deleted.wait()
            else:
                self._watch()
                self._terminate()
                self._report("Succeeded")
            with contextlib.suppress(Refused):
                self.kubelet.cluster.call("DELETE", f"{PODS}/{self.name}?gracePeriodSeconds=0")
        except Exception:
            FAULTS.append(f"{self.name}: {traceback.format_exc()}{self.log()}")
        finally:
            self.kill()

    def log(self) -> str:
        return "".join(container.log.read_text() for container in self.containers)

    def kill(self) -> None:
        for container in self.containers:
            container.process.kill()
            container.process.wait()

    def _start(self, spec: Resource) -> None:
        container = Container(self.sandbox, spec, self.kubelet.images[spec["image"].split("/")[-1].split("@")[0]])
        self.containers.append(container)
        self.events.append(f"{spec['name']} runs")
        if spec not in self.spec["containers"] and spec.get("restartPolicy") != "Always":
            assert container.process.wait() == 0, f"{spec['name']} failed"
            self.containers.remove(container)
        startup = Probe(container, "startupProbe")
        while not startup.has_passed and not self.deleted.wait(0.1):
            startup.step()
            assert container.process.poll() is None and not startup.has_failed(), f"{spec['name']} did not start"
        if startup.spec:
            self.events.append(f"{spec['name']} has started")

    def _watch(self) -> None:
        liveness, readiness = (
            [Probe(container, kind) for container in self.containers] for kind in ("livenessProbe", "readinessProbe")
        )
        while not self.deleted.wait(0.5):
            with contextlib.suppress(Refused):
                self.sandbox.update_volumes()
            for probe in liveness + readiness:
                probe.step()
            assert all(container.process.poll() is None for container in self.containers), "a container ended"
            assert not any(probe.has_failed() for probe in liveness), "a liveness probe failed"
            if self.is_ready != all(probe.has_passed for probe in readiness):
                self.is_ready = not self.is_ready
                self._report("Running")

    def _terminate(self) -> None:
        self.is_ready = False
        deadline = time.monotonic() + self.spec["terminationGracePeriodSeconds"]

        def stop(container: Container) -> None:
            name = container.spec["name"]
            if hook := container.spec.get("lifecycle", {}).get("preStop"):
                assert container.act(hook, deadline - time.monotonic()), f"the hook of {name} failed"
            if container.spec.get("restartPolicy") == "Always":
                for later in self.containers[self.containers.index(container) + 1 :]:
                    later.process.wait(deadline - time.monotonic())
            self.events.append(f"{name} gets SIGTERM")
            container.process.terminate()
            try:
                code = container.process.wait(deadline - time.monotonic())
            except subprocess.TimeoutExpired:
                raise AssertionError(f"{name} outlived the grace period") from None
            assert code == 0, f"{name} exited with {code}"

        with ThreadPoolExecutor(len(self.containers)) as pool:
            list(pool.map(stop, self.containers))

    def _report(self, phase: str) -> None:
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        conditions = [{"type": "Ready", "status": str(self.is_ready), "lastTransitionTime": now}]
        status = {"status": {"phase": phase, "conditions": conditions}}
        self.kubelet.cluster.call("PATCH", f"{PODS}/{self.name}/status", status, "application/merge-patch+json")


class Kubelet:
    def __init__(
        self, cluster: Cluster, directory: pathlib.Path, images: dict[str, Image], services: dict[str, int]
    ) -> None:
        self.cluster, self.directory, self.images, self.services = cluster, directory, images, services
        # Every pod that there has been, oldest first.
        self.pods: dict[str, Pod] = {}

    def behind(self, selector: dict[str, str]) -> list[Pod]:
        """The pods to which a Service with this selector sends requests."""
        return [pod for pod in list(self.pods.values()) if pod.is_ready and selector.items() <= pod.labels.items()]

    @contextlib.contextmanager
    def running(self) -> Iterator[Kubelet]:
        stop = threading.Event()
        thread = threading.Thread(target=self._follow, args=[stop])
        thread.start()
        try:
            yield self
        finally:
            stop.set()
            thread.join()
            for pod in self.pods.values():
                pod.deleted.set()
                pod.kill()
                pod.join()

    def _follow(self, stop: threading.Event) -> None:
        while not stop.wait(0.3):
            wanted = {
                resource["metadata"]["name"]: resource
                for resource in self.cluster.get("pods")["items"]
                if "deletionTimestamp" not in resource["metadata"]
            }
            for name in wanted.keys() - self.pods.keys():
                self.pods[name] = Pod(self, wanted[name])
                self.pods[name].start()
            for name in self.pods.keys() - wanted.keys():
                self.pods[name].deleted.set()
