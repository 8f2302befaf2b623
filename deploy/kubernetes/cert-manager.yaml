# The cluster's certificates from cert-manager, which renews them: kubectl apply -n carillon -f cert-manager.yaml
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: carillon-self-signed}
spec: {selfSigned: {}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: carillon-authority}
spec:
  secretName: carillon-authority
  issuerRef: {name: carillon-self-signed}
  isCA: true
  commonName: Carillon cluster authority
  duration: 87600h
  # With another key the nodes would refuse each other until all have renewed.
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {name: carillon}
spec: {ca: {secretName: carillon-authority}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: carillon-control-1}
spec:
  secretName: carillon-control-1
  issuerRef: {name: carillon}
  commonName: Carillon node 1
  uris: ["carillon://node/1?roles=control"]
  dnsNames: [carillon, carillon.carillon.svc, localhost]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, encoding: PKCS8, rotationPolicy: Always}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: carillon-control-2}
spec:
  secretName: carillon-control-2
  issuerRef: {name: carillon}
  commonName: Carillon node 2
  uris: ["carillon://node/2?roles=control"]
  dnsNames: [carillon, carillon.carillon.svc, localhost]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, encoding: PKCS8, rotationPolicy: Always}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: carillon-control-3}
spec:
  secretName: carillon-control-3
  issuerRef: {name: carillon}
  commonName: Carillon node 3
  uris: ["carillon://node/3?roles=control"]
  dnsNames: [carillon, carillon.carillon.svc, localhost]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, encoding: PKCS8, rotationPolicy: Always}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: carillon-edges}
spec:
  secretName: carillon-edges
  issuerRef: {name: carillon}
  commonName: Carillon edges
  uris: ["carillon://edges"]
  dnsNames: [carillon, carillon-mqtt] # and the name that terminals dial
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, encoding: PKCS8, rotationPolicy: Always}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {name: carillon-operator}
spec:
  secretName: carillon-operator
  issuerRef: {name: carillon}
  commonName: Carillon operator
  uris: ["carillon://operator"]
  usages: [digital signature, client auth]
  privateKey: {algorithm: ECDSA, encoding: PKCS8, rotationPolicy: Always}
