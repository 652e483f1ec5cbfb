# Instances without persistent volumes, which choose their voters. docs/guides/deployment.md explains this file.
#
#   raftlock secret | kubectl create secret generic raftlock-secret --from-file=secret=/dev/stdin
#   kubectl apply -f kubernetes-join.yaml
#
# When the pods are running (none is ready before init):
#
#   kubectl exec deploy/raftlock -- /raftlock init --pause 30s --timeout 2m
#   kubectl exec deploy/raftlock -- /raftlock status --cluster
#
# With one or two replicas, give init that number as --expect. prometheus-join.yml scrapes the metrics.
apiVersion: v1
kind: Service
metadata:
  name: raftlock-peers
spec:
  clusterIP: None
  # No pod is ready before init, and init must see all of them.
  publishNotReadyAddresses: true
  selector: {app: raftlock}
  ports:
    - {name: locks, port: 7101}
    - {name: https, port: 7201}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: raftlock
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: raftlock}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: raftlock
spec:
  # An eviction stops a pod before it starts the next. The fourth pod is the successor then.
  replicas: 4
  minReadySeconds: 15
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels: {app: raftlock}
  template:
    metadata:
      labels: {app: raftlock}
      annotations: # A mesh's sidecar would end before raftlock has handed over.
        traffic.sidecar.istio.io/excludeInboundPorts: "7101"
        traffic.sidecar.istio.io/excludeOutboundPorts: "7101"
        config.linkerd.io/skip-inbound-ports: "7101"
        config.linkerd.io/skip-outbound-ports: "7101"
    spec:
      # Kubernetes would set variables named RAFTLOCK_… for the service.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # 20 s for a successor, and 8 s to close.
      terminationGracePeriodSeconds: 40
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector:
            matchLabels: {app: raftlock}
      containers:
        - name: raftlock
          image: raftlock # the one that you have built and pushed
          args: [serve]
          env:
            - {name: RAFTLOCK_JOIN, value: "raftlock-peers:7101"}
            - {name: RAFTLOCK_SECRET_FILE, value: "/secret/secret"}
            - {name: RAFTLOCK_DATA_DIR, value: "/data/raftlock"}
            - {name: RAFTLOCK_EPHEMERAL, value: "true"} # the emptyDir goes with its pod
            - {name: RAFTLOCK_LISTEN_HTTP, value: ":7201"}
            - {name: RAFTLOCK_LISTEN_HEALTH, value: ":7202"}
            - {name: RAFTLOCK_MEMORY, value: "256MiB"} # raise the resources below with it
            # Keeps the voters on different nodes.
            - {name: RAFTLOCK_ZONE, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            # For commands that you run with kubectl exec.
            - {name: RAFTLOCK_ENDPOINTS, value: "raftlock-peers:7101"}
          ports:
            - {name: locks, containerPort: 7101}
            - {name: https, containerPort: 7201}
            - {name: health, containerPort: 7202}
          readinessProbe:
            httpGet: {path: /, port: health}
            periodSeconds: 2
            timeoutSeconds: 2
          # Only whether the process answers, so that it survives the wait for init.
          startupProbe:
            httpGet: {path: /livez, port: health}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: health}
          resources:
            requests: {cpu: 100m, memory: 320Mi}
            limits: {memory: 512Mi}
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
