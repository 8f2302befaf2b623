"""Runs the pods of rendered manifests as a kubelet would: containers of the image, each with an address of its own.

The caller has network and mount namespaces of its own, with the bridge of common.sh. A hosts file stands for DNS.
"""

import base64
import copy
import json
import os
import re
import subprocess
from pathlib import Path


def run(*line, **options):
    return subprocess.run([*map(str, line)], check=True, text=True, stdout=subprocess.PIPE, **options).stdout


class Site:
    """What pods share: the unpacked image, the Secrets, volumes and names."""

    def __init__(self, work):
        self.work = Path(work)
        self.image = json.loads((self.work / "bundle/config.json").read_text())
        self.hosts = self.work / "hosts"

    def runc(self, *line):
        return ["runc", "--root", self.work / "state", *line]

    def apply_secrets(self, secrets):
        """Each file is replaced by a new one, as in a mounted Secret."""
        for secret in secrets:
            folder = self.work / "secrets" / secret["metadata"]["name"]
            folder.mkdir(parents=True, exist_ok=True)
            for name, data in secret["data"].items():
                (folder / "new").write_bytes(base64.b64decode(data))
                (folder / "new").rename(folder / name)
                os.chown(folder / name, 0, self.image["process"]["user"]["gid"])
                (folder / name).chmod(0o440)

    def publish(self, pods):
        """The names of a StatefulSet's pods lead to where they are now."""
        self.hosts.write_text("".join(f"{pod.address} {pod.name}.{pod.workload['spec']['serviceName']}\n" for pod in pods))


class Pod:
    """One pod of a workload; `index` is its ordinal in a StatefulSet."""

    def __init__(self, site, workload, index):
        self.site, self.workload, self.index = site, workload, index
        self.name = f"{workload['metadata']['name']}-{index}"
        self.spec = workload["spec"]["template"]["spec"]
        (self.container,) = self.spec["containers"]
        self.folder = site.work / "pods" / self.name
        self.folder.mkdir(parents=True)
        self.id = f"{site.work.name}-{self.name}"
        self.address = self.process = None

    def place(self, host):
        """Gives it the address 10.0.0.`host`, which keeps its hardware address whoever has it."""
        self.address, self.network = f"10.0.0.{host}", f"/run/netns/pod{host}"
        if not Path(self.network).exists():
            run("ip", "netns", "add", f"pod{host}")
            run("ip", "link", "add", f"pod{host}", "master", "switch", "up", "type", "veth", "peer", "eth0", "netns", f"pod{host}")
            run("ip", "-n", f"pod{host}", "address", "add", f"{self.address}/24", "dev", "eth0")
            for device in "lo", "eth0":
                run("ip", "-n", f"pod{host}", "link", "set", device, "up")
        return self

    def start(self):
        config = copy.deepcopy(self.site.image)
        process, linux = config["process"], config["linux"]
        config["root"] = {"path": str(self.site.work / "bundle/rootfs"), "readonly": True}
        variables = dict(variable.split("=", 1) for variable in process["env"]) | self.variables()
        process.update(terminal=False, capabilities={}, rlimits=[], env=[*map("=".join, variables.items())])
        if "args" in self.container:
            process["args"][1:] = self.container["args"]
        linux.pop("resources", None)
        next(space for space in linux["namespaces"] if space["type"] == "network")["path"] = self.network
        mounts = {mount["mountPath"]: self.volume(mount["name"]) for mount in self.container["volumeMounts"]}
        for to, source in {**mounts, "/etc/hosts": self.site.hosts}.items():
            config["mounts"].append({"destination": to, "source": str(source), "type": "bind", "options": ["bind"]})
        (self.folder / "config.json").write_text(json.dumps(config))
        with open(self.folder / "log", "a") as log:
            line = self.site.runc("run", "--bundle", self.folder, self.id)
            self.process = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        return self

    def variables(self):
        fields = {"status.podIP": self.address, "metadata.labels['apps.kubernetes.io/pod-index']": str(self.index)}
        known = {}
        for variable in self.container["env"]:
            if "valueFrom" in variable:
                known[variable["name"]] = fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            else:
                known[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda found: known[found[1]], variable.get("value", ""))
        return known

    def volume(self, name):
        for volume in self.spec["volumes"]:
            if volume["name"] == name and "secret" in volume:
                return self.site.work / "secrets" / volume["secret"]["secretName"]
        folder = self.folder / name
        folder.mkdir(exist_ok=True)
        os.chown(folder, 0, self.spec["securityContext"]["fsGroup"])
        folder.chmod(0o2775)
        return folder

    def signal(self, name):
        run(*self.site.runc("kill", self.id, name))

    def wait(self):
        return self.process.wait(self.spec.get("terminationGracePeriodSeconds", 180))

    def port(self, name):
        return next(port["containerPort"] for port in self.container["ports"] if port["name"] == name)

    def get(self, path, port="http"):
        return run("curl", "--noproxy", "*", "-sf", "-m", 5, f"http://{self.address}:{self.port(port)}{path}")

    def probe(self, kind):
        return self.get(**self.container[kind]["httpGet"])

    def carillon(self, *line):
        """`kubectl exec POD -- carillon … --json`."""
        return json.loads(run(*self.site.runc("exec", self.id, "carillon", *line, "--json")))

    def log(self):
        return (self.folder / "log").read_text()
