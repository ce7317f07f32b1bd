# Draining machines must leave a majority. The readiness probe relies on this budget being 1, even with five nodes.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: palisade
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: palisade
