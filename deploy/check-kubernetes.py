"""The manifests fit the published schemas, and their pods keep a cluster whole. Started by check-image.sh."""

import shutil
import subprocess
import sys
import time

import kubernetes_validate
import yaml

from pods import Pod, Site, run

# The oldest that docs/operate/kubernetes.md names, and a recent one.
VERSIONS = "1.31", "1.36"

site = Site(sys.argv[1])
rendered = list(yaml.safe_load_all(run("kubectl", "kustomize", "deploy/kubernetes")))
workloads = {made["kind"]: made for made in rendered}
spec = workloads["StatefulSet"]["spec"]
control = [Pod(site, workloads["StatefulSet"], spec["ordinals"]["start"] + n) for n in range(spec["replicas"])]
edges = [Pod(site, workloads["Deployment"], n) for n in range(workloads["Deployment"]["spec"]["replicas"])]
founder = Pod(site, workloads["Job"], 0)
carillon = control[0].carillon


def eventually(holds):
    end = time.monotonic() + 90
    while True:
        try:
            if last := holds():
                return
        except subprocess.CalledProcessError as error:
            last = f"{error}: {error.stderr}"
        assert time.monotonic() < end, f"not in time; the last result was {last!r}"
        time.sleep(0.2)


def all_ready():
    eventually(lambda: all(pod.probe("livenessProbe") and pod.probe("readinessProbe") for pod in control + edges))


def new_secrets():
    secrets = list(yaml.safe_load_all(run("deploy/kubernetes/certs.sh", site.work / "authority", "mqtt.example")))
    site.apply_secrets(secrets)
    return secrets


def found():
    """As the Job does: again until it succeeds."""
    eventually(lambda: founder.start().wait() == 0)


def end_all(signal):
    for pod in control + edges:
        pod.signal(signal)
    return [pod.wait() for pod in control + edges]


def keeps_a_push(disturb):
    """A terminal gets, with the credential that it had, what was accepted before."""
    password = carillon("terminal", "credential", "tv-1")["token"]
    carillon("push", "--to", "terminal:tv-1", "--topic", "news", "--payload", disturb.__name__)
    disturb()
    all_ready()
    edge = edges[-1]
    got = run("nsenter", f"--net={edge.network}", "mosquitto_sub", "-h", "localhost", "-p", edge.port("mqtts"),
              "--cafile", site.work / "authority/ca.pem", *"-i tv-1 -u default -q 1 -t none -C 1 -W 60 -P".split(), password)
    assert got.strip() == disturb.__name__, got
    eventually(lambda: not carillon("terminal", "get", "tv-1")["owed"])
    print("kubernetes:", disturb.__name__.replace("_", " "), flush=True)


def the_manifests_fit():
    for made in rendered + new_secrets():
        for version in VERSIONS:
            kubernetes_validate.validate(made, version, strict=True)
    version = run("carillon", "--version").split()[1]
    assert {pod.container["image"] for pod in control + edges + [founder]} == {f"carillon:{version}"}
    spread = spec["template"]["spec"]["topologySpreadConstraints"]
    policies = {rule.get("nodeTaintsPolicy") for rule in spread if rule["whenUnsatisfiable"] == "DoNotSchedule"}
    assert policies == {"Honor"}, "a tainted node would keep the third control pod from being scheduled"
    with open("deploy/kubernetes/cert-manager.yaml") as file:
        issued = {made["spec"].get("secretName"): made["spec"] for made in yaml.safe_load_all(file)}
    for secret in (site.work / "secrets").iterdir():
        names = run("openssl", "x509", "-in", secret / "tls.crt", "-noout", "-ext", "subjectAltName")
        assert f"URI:{issued[secret.name]['uris'][0]}" in names.replace(",", " ").split(), secret.name


def the_first_start():
    for host, pod in enumerate(control + edges + [founder], 1):
        pod.place(host)
    site.publish(control)
    assert founder.start().wait() != 0, "founded without nodes"
    for pod in control + edges:
        pod.start()
    found()
    all_ready()
    assert "eyJ" not in founder.log(), "the token is in the log"


def a_new_edge_has_an_id_of_its_own():
    edges.append(Pod(site, workloads["Deployment"], len(edges)).place(20).start())
    all_ready()
    assert len({node["id"] for node in carillon("cluster", "status")["nodes"]}) == len(control + edges)


def all_pods_restart_at_once():
    assert not any(end_all("TERM"))
    for pod in control + edges:
        pod.start()


def each_pod_comes_back_at_the_address_of_another():
    end_all("KILL")
    pods = control + edges
    hosts = [pod.address.rsplit(".", 1)[1] for pod in pods]
    # They begin while the names still lead to where they were.
    for pod, host in zip(pods, hosts[1:] + hosts[:1]):
        pod.place(host).start()
    eventually(lambda: all(pod.probe("livenessProbe") for pod in pods))
    site.publish(control)


def the_first_pod_loses_its_disk_and_the_job_runs_again():
    control[0].signal("KILL")
    control[0].wait()
    shutil.rmtree(control[0].volume("data"))
    control[0].start()
    found()
    assert founder.log().count("is bootstrapped; the admin token") == 1


def all_disks_are_lost_and_a_backup_is_restored():
    first = control[0]
    backup = subprocess.check_output(site.runc("exec", first.id, *"carillon backup --out - --unencrypted".split()))

    def restart(change):
        for pod in control:
            pod.signal("KILL")
            pod.wait()
        change()
        for pod in control:
            pod.start()
        eventually(lambda: all(pod.probe("livenessProbe") for pod in control))

    restart(lambda: [shutil.rmtree(pod.volume("data")) for pod in control])
    found()
    assert founder.log().count("is bootstrapped; the admin token") == 1, "the Job bootstrapped the emptied nodes"
    restored = "/var/lib/carillon/restored"
    restore = site.runc("exec", first.id, "carillon", "restore", "--from", "-", "--data-dir", restored)
    subprocess.run(restore, input=backup, check=True, stdout=subprocess.DEVNULL)
    restart(lambda: first.container["env"].append({"name": "CARILLON_NODE__DATA_DIR", "value": restored}))
    eventually(lambda: first.probe("readinessProbe"))
    for pod in control[1:]:
        name = f"{pod.name}.{spec['serviceName']}"
        carillon("cluster", "add", "--node", f"id={pod.index},link={name}:7401,api={name}:7400")
        carillon("cluster", "promote", pod.index)


def renewed_certificates_are_taken_without_a_signal():
    def ends():
        lines = (line for pod in control + edges for line in pod.get("/metrics").splitlines())
        return {line.split()[-1] for line in lines if line.startswith("carillon_certificate_expires_timestamp")}

    before = ends()
    new_secrets()
    eventually(lambda: ends().isdisjoint(before))


try:
    the_manifests_fit()
    the_first_start()
    keeps_a_push(a_new_edge_has_an_id_of_its_own)
    keeps_a_push(all_pods_restart_at_once)
    keeps_a_push(each_pod_comes_back_at_the_address_of_another)
    keeps_a_push(the_first_pod_loses_its_disk_and_the_job_runs_again)
    keeps_a_push(all_disks_are_lost_and_a_backup_is_restored)
    keeps_a_push(renewed_certificates_are_taken_without_a_signal)
except BaseException:
    for pod in control + edges + [founder]:
        if pod.process:
            print(f"--- {pod.name}", *pod.log().splitlines()[-15:], sep="\n", file=sys.stderr)
    raise
finally:
    for pod in control + edges + [founder]:
        subprocess.run(site.runc("delete", "--force", pod.id))
