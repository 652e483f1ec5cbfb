# One more instance beside those of kubernetes-join.yaml, which begins with a backup.
# It replaces a cluster that still runs: follow "Restore into a Deployment" in docs/guides/disasters.md.
#
# Set --pause to your longest TTL, and add the settings that your instances share, such as RAFTLOCK_CLUSTER_NAME
# and limits. The pod also serves remote programs, so mount your policy if you have one. A Secret holds at most
# 1 MiB, so mount a larger backup from a volume.
#
# For a service that embeds raftlock, such as that of docs/guides/first-steps.md:
#   - Use the service's image for both containers, and its label, such as "app: billing". Your application's
#     Service then sends traffic to this pod, too, unless it uses a named targetPort.
#   - Replace raftlock-peers (twice) and raftlock-secret by the headless Service and the Secret that you have added for Join.
#   - Remove serviceAccountName and RAFTLOCK_ARBITER, because raftlock serve cannot use a SQL arbiter.
#     If your arbiter is a Lease, use your pods' values instead.
apiVersion: v1
kind: Pod
metadata:
  name: raftlock-restore
  labels: {app: raftlock} # what the headless Service selects
spec:
  restartPolicy: Never
  enableServiceLinks: false
  serviceAccountName: raftlock
  automountServiceAccountToken: true
  terminationGracePeriodSeconds: 40
  securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
  initContainers:
    - name: restore
      image: raftlock # any image with /raftlock, of the version that your instances run
      command: [/raftlock, restore, --from, /backup/locks.backup, --pause, 30s] # your longest TTL
      env: &env # for both containers
        - {name: RAFTLOCK_JOIN, value: "raftlock-peers:7101"}
        - {name: RAFTLOCK_ENDPOINTS, value: "raftlock-peers:7101"}
        - {name: RAFTLOCK_SECRET_FILE, value: "/secret/secret"}
        - {name: RAFTLOCK_DATA_DIR, value: "/data/raftlock"}
        - {name: RAFTLOCK_EPHEMERAL, value: "true"}
        - {name: RAFTLOCK_ARBITER, value: "kubernetes:raftlock"}
        - {name: RAFTLOCK_MEMORY, value: "256MiB"}
        - {name: RAFTLOCK_ZONE, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
      resources: &resources
        requests: {cpu: 100m, memory: 320Mi}
        limits: {memory: 512Mi}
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
      command: [/raftlock, serve]
      env: *env
      resources: *resources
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
