# Three control nodes and as many edges as wanted: docs/operate/kubernetes.md.
# The certificates come first, from certs.sh or cert-manager.yaml.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: carillon
resources:
  - bootstrap-record.yaml
  - bootstrap.yaml
  - control.yaml
  - edge.yaml
images:
  - name: carillon
    newName: carillon
    newTag: 0.4.0
  # Kubernetes refuses to change a Job: an upgrade leaves this one as it is.
  - name: founder
    newName: carillon
    newTag: 0.4.0
