# Draining machines must leave a majority.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: palisade
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: palisade
