apiVersion: v1
kind: Namespace
metadata:
  name: palisade
  labels:
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/warn: restricted
