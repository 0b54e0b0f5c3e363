"""Kubernetes' own API server and controller of StatefulSets on loopback, and a stand-in for the kubelet that runs pods as containers.py does."""
from __future__ import annotations

import base64
import contextlib
import http.client
import json
import os
import pathlib
import re
import subprocess
from collections.abc import Mapping
from typing import Any

from certificates import Authority
from containers import Container, Image, Network, Service
from fetch import conda_package
from nodes import wait_for
from server import free_ports

NAMESPACE = "shop"
CORE = f"/api/v1/namespaces/{NAMESPACE}"
STATEFUL_SETS = f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets"
ZONE = "topology.kubernetes.io/zone"


def fetch_programs() -> dict[str, pathlib.Path]:
    server = conda_package("kubernetes-server", "1.34.3")
    prefixes = {"kube-apiserver": server, "kube-controller-manager": server, "kube-scheduler": server,
                "etcd": conda_package("etcd", "3.4.16"), "helm": conda_package("kubernetes-helm", "4.2.0")}
    return {name: prefix / "bin" / name for name, prefix in prefixes.items()}


class ControlPlane:
    """Has one namespace, which enforces the Pod Security Standard `restricted`. The processes end with `resources`."""

    def __init__(self, programs: Mapping[str, pathlib.Path], folder: pathlib.Path, resources: contextlib.ExitStack) -> None:
        self.programs = programs
        self.folder = folder
        self.resources = resources
        authority = Authority(folder / "authority")
        admin = authority.issue("CN=admin,O=system:masters")
        self.context = authority.context(admin)
        self.port, store_port, peer_port = free_ports(3)

        self.kubeconfig = folder / "kubeconfig"
        self.kubeconfig.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": f"https://127.0.0.1:{self.port}", "certificate-authority": str(authority.file)}}],
            "users": [{"name": "test", "user": {"client-certificate": str(admin.file), "client-key": str(admin.key_file)}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}]}))

        store = f"http://127.0.0.1:{store_port}"
        self.start("etcd", f"--listen-client-urls={store}", f"--advertise-client-urls={store}", f"--listen-peer-urls=http://127.0.0.1:{peer_port}")
        own = authority.issue("CN=server", with_rsa=True)
        self.start("kube-apiserver", f"--etcd-servers={store}", f"--secure-port={self.port}", "--bind-address=127.0.0.1",
                   "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=198.18.0.0/24",
                   f"--tls-cert-file={own.file}", f"--tls-private-key-file={own.key_file}", f"--client-ca-file={authority.file}",
                   f"--service-account-key-file={own.file}", f"--service-account-signing-key-file={own.key_file}",
                   "--service-account-issuer=https://127.0.0.1")
        wait_for("the API server", lambda: is_ok(self.connect(), "/readyz"), 300)

        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        self.start("kube-controller-manager", f"--kubeconfig={self.kubeconfig}", "--controllers=statefulset,serviceaccount",
                   "--leader-elect=false", "--secure-port=0")

    def start(self, name: str, *options: str) -> None:
        with open(self.folder / f"{name}.log", "w") as log:
            process = subprocess.Popen([self.programs[name], *options], cwd=self.folder, env={}, stdout=log, stderr=log)
        self.resources.enter_context(process)
        self.resources.callback(process.kill)

    def start_scheduler(self) -> None:
        """It ignores volumes, because nothing here binds a claim."""
        of_volumes = [{"name": name} for name in ("VolumeBinding", "VolumeRestrictions", "VolumeZone", "NodeVolumeLimits")]
        config = self.folder / "scheduler.json"
        config.write_text(json.dumps({
            "apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration",
            "clientConnection": {"kubeconfig": str(self.kubeconfig)}, "leaderElection": {"leaderElect": False},
            "profiles": [{"plugins": {"multiPoint": {"disabled": of_volumes}}}]}))
        self.start("kube-scheduler", f"--config={config}", "--secure-port=0")

    def add_machine(self, name: str, zone: str | None, cores: int) -> None:
        """A node on which pods can be scheduled, with 4 GiB for each core. It runs none."""
        labels = {"kubernetes.io/hostname": name, **({ZONE: zone} if zone else {})}
        capacity = {"cpu": str(cores), "memory": f"{4 * cores}Gi", "pods": "110"}
        self.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": {"capacity": capacity}})
        # The API server taints a new node as not ready.
        self.call("PATCH", f"/api/v1/nodes/{name}", {"spec": {"taints": None}})

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPSConnection("127.0.0.1", self.port, context=self.context, timeout=60)

    def call(self, method: str, path: str, body: object = None) -> Any:
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        with contextlib.closing(self.connect()) as connection:
            connection.request(method, path, json.dumps(body) if body else None, {"Content-Type": content_type})
            response = connection.getresponse()
            text = response.read()
        # A pod may have been replaced since it was listed.
        assert response.status < 300 or (method == "PATCH" and response.status in (404, 409)), text
        return json.loads(text)

    def create_secret(self, name: str, entries: Mapping[str, str]) -> None:
        self.call("POST", f"{CORE}/secrets", {"metadata": {"name": name}, "stringData": entries})

    def secret(self, name: str) -> dict[str, str]:
        return {key: base64.b64decode(value).decode() for key, value in self.call("GET", f"{CORE}/secrets/{name}")["data"].items()}

    def helm(self, *words: object) -> subprocess.CompletedProcess[str]:
        environment = {"HOME": str(self.folder), "KUBECONFIG": str(self.kubeconfig), "PATH": os.environ["PATH"]}
        return subprocess.run([self.programs["helm"], *map(str, words)], env=environment, capture_output=True, text=True)


def is_ok(connection: http.client.HTTPConnection, path: str) -> bool:
    with contextlib.suppress(OSError), contextlib.closing(connection):
        connection.request("GET", path)
        return connection.getresponse().status == 200
    return False


class Kubelet:
    """Starts, replaces and probes the pods while a test waits for a rollout. A service's name resolves to the pods that it selects.

    A pod that starts gets the label of its zone in `zones`. Kubernetes adds that label from 1.35 on, in plugin/pkg/admission/podtopologylabels.
    """

    def __init__(self, api: ControlPlane, network: Network, images: Mapping[str, Image]) -> None:
        self.api = api
        self.network = network
        self.images = images
        self.containers: dict[str, Container] = {}
        self.started: set[str] = set()
        self.zones: dict[str, str] = {}

    def wait_for_rollout(self) -> None:
        def is_complete(stateful_set: Any) -> bool:
            status = stateful_set["status"]
            return (status.get("observedGeneration") == stateful_set["metadata"]["generation"]
                    and status.get("readyReplicas") == status.get("updatedReplicas") == stateful_set["spec"]["replicas"])

        def step() -> bool:
            for pod in self.api.call("GET", f"{CORE}/pods")["items"]:
                if pod["metadata"]["uid"] not in self.started:
                    self.start(pod)
                self.probe(pod)
            return all(map(is_complete, self.api.call("GET", STATEFUL_SETS)["items"]))

        wait_for("the rollout", step, 600)

    def start(self, pod: Any) -> None:
        name = pod["metadata"]["name"]
        self.started.add(pod["metadata"]["uid"])
        if container := self.containers.get(name):
            assert container.stop() == 0, container.log()
            container.service = self.service(pod)
            container.start()
        else:
            self.containers[name] = self.network.start(name, self.service(pod))

    def probe(self, pod: Any) -> None:
        [spec] = pod["spec"]["containers"]
        container = self.containers[pod["metadata"]["name"]]
        assert container.process.poll() is None, container.log()
        request = spec["readinessProbe"]["httpGet"]
        [port] = (port["containerPort"] for port in spec["ports"] if port["name"] == request["port"])
        ready = str(is_ok(http.client.HTTPConnection(container.address, port, timeout=60), request["path"]))
        if [condition["status"] for condition in pod["status"].get("conditions", [])] != [ready]:
            change = {"metadata": {"resourceVersion": pod["metadata"]["resourceVersion"]},
                      "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": ready}]}}
            self.api.call("PATCH", f"{CORE}/pods/{container.name}/status", change)

    def service(self, pod: Any) -> Service:
        [spec] = pod["spec"]["containers"]
        paths = {mount["name"]: mount["mountPath"] for mount in spec["volumeMounts"]}
        binds = {}
        for volume in pod["spec"]["volumes"]:
            if files := self.files(volume):
                folder = self.network.folder / pod["metadata"]["uid"] / volume["name"]
                (folder / "..data").mkdir(parents=True)
                for name, text in files.items():
                    (folder / "..data" / name).write_text(text)
                    (folder / name).symlink_to(f"..data/{name}")
                binds[paths.pop(volume["name"])] = folder
        return Service(self.variables(pod), volumes=list(paths.values()), binds=binds, aliases=self.host_names(pod),
                       read_only=spec["securityContext"]["readOnlyRootFilesystem"], image=self.images[spec["image"]], directory=spec["workingDir"])

    def files(self, volume: Any) -> dict[str, str]:
        if "configMap" in volume:
            return self.api.call("GET", f"{CORE}/configmaps/{volume['configMap']['name']}")["data"]
        return self.api.secret(volume["secret"]["secretName"]) if "secret" in volume else {}

    def variables(self, pod: Any) -> dict[str, str]:
        fields = {f"metadata.labels['{key}']": value for key, value in pod["metadata"]["labels"].items()}
        fields["metadata.name"] = pod["metadata"]["name"]
        # A missing label is an empty string. Source: ExtractFieldPathAsString in pkg/fieldpath of Kubernetes.
        fields[f"metadata.labels['{ZONE}']"] = self.zones.get(pod["metadata"]["name"], "")
        variables: dict[str, str] = {}
        for variable in pod["spec"]["containers"][0]["env"]:
            if "value" in variable:
                value = re.sub(r"\$\((\w+)\)", lambda reference: variables[reference[1]], variable["value"])
            elif secret := variable["valueFrom"].get("secretKeyRef"):
                value = self.api.secret(secret["name"])[secret["key"]]
            else:
                value = fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            variables[variable["name"]] = value
        return variables

    def host_names(self, pod: Any) -> list[str]:
        names = [f"{pod['spec']['hostname']}.{pod['spec']['subdomain']}.{NAMESPACE}.svc"]
        for service in self.api.call("GET", f"{CORE}/services")["items"]:
            if service["spec"]["selector"].items() <= pod["metadata"]["labels"].items():
                external = service["metadata"]["annotations"].get("external-dns.alpha.kubernetes.io/hostname")
                names.append(external or f"{service['metadata']['name']}.{NAMESPACE}.svc")
        return names
