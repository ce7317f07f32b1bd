# Gives each pod a name that outlasts its IP address.
apiVersion: v1
kind: Service
metadata:
  name: palisade-nodes
spec:
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: palisade
  ports:
    - { name: palisade, port: 7400 }
    - { name: admin, port: 7500 }
---
# One name for all nodes. A client learns the addresses of the members from any of them.
apiVersion: v1
kind: Service
metadata:
  name: palisade
spec:
  clusterIP: None
  # Otherwise the name would vanish during an outage. Clients skip the nodes that do not answer.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: palisade
  ports:
    - { name: palisade, port: 7400 }
---
# The HTTP API. Any node that is ready serves any request.
apiVersion: v1
kind: Service
metadata:
  name: palisade-http
spec:
  selector:
    app.kubernetes.io/name: palisade
  ports:
    - { name: http, port: 7700 }
