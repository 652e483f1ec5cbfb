# One more instance beside those of kubernetes-join.yaml, which begins with a backup.
# Follow "Restore into a Deployment" in docs/guides/disasters.md.
apiVersion: v1
kind: Pod
metadata:
  name: raftlock-restore
  labels: {app: raftlock} # what the headless Service selects
spec:
  restartPolicy: Never
  enableServiceLinks: false
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 40
  securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
  initContainers:
    - name: restore
      image: raftlock # any image with /raftlock, of the version that your instances run
      command: [/raftlock, restore, --from, /backup/locks.backup, --data-dir, /data/raftlock, --pause, 30s] # your longest TTL
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: backup, mountPath: /backup, readOnly: true}
  containers:
    - name: raftlock
      image: raftlock # the same
      command: [/raftlock, serve, --join, "raftlock-peers:7101", --secret-file, /secret/secret, --data-dir, /data/raftlock, --ephemeral]
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: secret, mountPath: /secret, readOnly: true}
  volumes:
    - {name: data, emptyDir: {}}
    - {name: secret, secret: {secretName: raftlock-secret}}
    - {name: backup, secret: {secretName: raftlock-backup}}
