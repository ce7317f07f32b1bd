# Three nodes in Kubernetes: docs/deploy/containers.md
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
# The addresses in settings.env contain the namespace too.
namespace: palisade
resources:
  # Because of this file, `kubectl delete -k` also deletes all volumes, backups and secrets.
  - namespace.yaml
  - services.yaml
  - statefulset.yaml
  - disruption-budget.yaml
  - network-policy.yaml
  # - backups.yaml
images:
  - name: palisade
    # Replace this with the place that you have pushed the image to.
    newName: registry.invalid/palisade
    newTag: 0.2.0
# The generated name changes with the content, so `roll` sees which pods have old settings.
configMapGenerator:
  - name: palisade
    envs: [settings.env]
