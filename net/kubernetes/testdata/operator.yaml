apiVersion: v1
kind: ConfigMap
metadata: {name: state}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: operator}
spec:
  replicas: 2
  minReadySeconds: 2 # New pods campaign while old pods still run.
  selector:
    matchLabels: {app: operator}
  template:
    metadata:
      labels: {app: operator}
    spec:
      nodeName: test
      containers:
        - {name: operator, image: "operator:lease"}
