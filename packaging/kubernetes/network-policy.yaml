# Whoever reaches port 7400 or 7700 can release any lock. Access is by namespace, because anybody can label their own pods.
# Shard i listens on port 7400 plus i.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: palisade
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: palisade
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: palisade
      ports: [{ port: 7400, endPort: 7463 }, { port: 7500 }]
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: palisade-backup
      ports: [{ port: 7400, endPort: 7463 }]
    - from:
        - namespaceSelector:
            matchLabels:
              palisade-client: "true"
      ports: [{ port: 7400, endPort: 7463 }, { port: 7700 }]
    - from:
        - namespaceSelector:
            matchLabels:
              palisade-monitoring: "true"
      ports: [{ port: 7500 }]
