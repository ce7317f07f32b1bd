# Takes a verified backup every six hours. To turn it on, list this file in kustomization.yaml.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: palisade-backups
spec:
  # Choose a storageClassName whose volumes survive the loss of the nodes' machines.
  accessModes: [ReadWriteOnce]
  resources:
    requests: { storage: 16Gi }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: palisade-backup
spec:
  schedule: "17 */6 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that hangs would keep all later jobs from starting.
      activeDeadlineSeconds: 3600
      template:
        metadata:
          labels:
            app.kubernetes.io/name: palisade-backup
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: backup
              image: palisade
              envFrom:
                - configMapRef: { name: palisade }
              env:
                # How many backups to keep of each cluster ID.
                - { name: KEEP, value: "8" }
              workingDir: /backups
              command:
                - sh
                - -euc
                - |
                  umask 077
                  if [ "${PALISADE_TLS:-off}" != off ] && [ -z "${PALISADE_CREDENTIALS:-}${PALISADE_AUTHORITIES:-}" ]; then
                    export PALISADE_AUTHORITIES="$PALISADE_TLS_AUTHORITIES" PALISADE_CERTIFICATE="$PALISADE_TLS_CERTIFICATE"
                    export PALISADE_CERTIFICATE_KEY="${PALISADE_TLS_KEY:-$PALISADE_TLS_CERTIFICATE}"
                  fi
                  [ "$KEEP" -ge 1 ] || { echo "KEEP must be a number, and at least 1" >&2; exit 64; }
                  find . -maxdepth 1 -name 'partial.*' -mmin +60 -exec rm {} +
                  partial=$(mktemp partial.XXXXXX)
                  trap 'rm -f "$partial"' EXIT
                  palisade backup - >"$partial"
                  verified=$(palisade --json backup --verify "$partial")
                  id=$(echo "$verified" | sed -n '1s/.*"identity":"\([^"]*\)".*/\1/p')
                  name=$(date -u +%Y%m%dT%H%M%SZ)-$id.backup
                  sync "$partial" && mv "$partial" "$name" && sync . || exit
                  echo "saved $name"
                  # A new cluster on empty volumes has another ID, so it cannot displace the good backups.
                  ls -r -- *Z-"$id".backup | grep -vxF "$name" | tail -n "+$KEEP" | xargs -r rm
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              terminationMessagePolicy: FallbackToLogsOnError
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: tls, mountPath: /etc/palisade-tls, readOnly: true }
          volumes:
            - name: backups
              persistentVolumeClaim: { claimName: palisade-backups }
            - name: tls
              secret:
                secretName: palisade-tls
                defaultMode: 0440
                optional: true
