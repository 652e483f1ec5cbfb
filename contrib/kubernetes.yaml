# Three members. contrib/README.md explains this file, and the secret raftlock-tls.
apiVersion: v1
kind: Service
metadata:
  name: raftlock
spec:
  clusterIP: None
  # Members must find each other before they can be ready.
  publishNotReadyAddresses: true
  selector: {app: raftlock}
  ports:
    - {name: client, port: 7001}
    - {name: peer, port: 7101}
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
apiVersion: v1
kind: ConfigMap
metadata:
  name: raftlock-policy
data:
  # "raftlock" is the members' own certificate, which kubectl exec uses. Add your programs.
  policy.json: |
    {"raftlock": {"lock": ["*"], "force": ["*"], "administer": true}, "prometheus": {"look": ["*"]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: raftlock
spec:
  serviceName: raftlock
  replicas: 3
  # With OrderedReady, the first pod would wait for ever for the others.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {app: raftlock}
  template:
    metadata:
      labels: {app: raftlock}
    spec:
      # Kubernetes would set variables named RAFTLOCK_… for a service of this name.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # Like any process with raftlock, it needs up to 30 s from SIGTERM.
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: raftlock}
      containers:
        - name: raftlock
          image: raftlock # the one that you have built and pushed
          args: [serve]
          env:
            - {name: RAFTLOCK_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: DOMAIN, value: "raftlock.$(NAMESPACE).svc"}
            - {name: RAFTLOCK_INITIAL_CLUSTER, value: "raftlock-0=raftlock-0.$(DOMAIN):7101,raftlock-1=raftlock-1.$(DOMAIN):7101,raftlock-2=raftlock-2.$(DOMAIN):7101"}
            - {name: RAFTLOCK_DATA_DIR, value: "/data/raftlock"}
            - {name: RAFTLOCK_LISTEN_PEER, value: ":7101"}
            - {name: RAFTLOCK_LISTEN_CLIENT, value: ":7001"}
            - {name: RAFTLOCK_LISTEN_HTTP, value: ":7201"}
            - {name: RAFTLOCK_LISTEN_HEALTH, value: ":7202"}
            - {name: RAFTLOCK_PEER_CERT, value: "/tls/tls.crt"}
            - {name: RAFTLOCK_PEER_KEY, value: "/tls/tls.key"}
            - {name: RAFTLOCK_PEER_CA, value: "/tls/ca.crt"}
            - {name: RAFTLOCK_CLIENT_CERT, value: "/tls/tls.crt"}
            - {name: RAFTLOCK_CLIENT_KEY, value: "/tls/tls.key"}
            - {name: RAFTLOCK_CLIENT_CA, value: "/tls/ca.crt"}
            - {name: RAFTLOCK_POLICY, value: "/policy/policy.json"}
            - {name: RAFTLOCK_MEMORY, value: "256MiB"} # raise the resources below with it
            # For commands that you run with kubectl exec.
            - {name: RAFTLOCK_ENDPOINTS, value: "raftlock-0.$(DOMAIN):7001,raftlock-1.$(DOMAIN):7001,raftlock-2.$(DOMAIN):7001"}
            - {name: RAFTLOCK_CERT, value: "/tls/tls.crt"}
            - {name: RAFTLOCK_KEY, value: "/tls/tls.key"}
            - {name: RAFTLOCK_CA, value: "/tls/ca.crt"}
          ports:
            - {name: client, containerPort: 7001}
            - {name: peer, containerPort: 7101}
            - {name: https, containerPort: 7201}
            - {name: health, containerPort: 7202}
          readinessProbe:
            httpGet: {path: /, port: health}
            periodSeconds: 2
            timeoutSeconds: 2
          # Only whether the process answers. Without a majority no member is healthy, and
          # a restart would not help. The port opens when the log has been read.
          startupProbe:
            httpGet: {path: /livez, port: health}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: health}
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 100m, memory: 320Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tls, mountPath: /tls, readOnly: true}
            - {name: policy, mountPath: /policy, readOnly: true}
      volumes:
        - {name: tls, secret: {secretName: raftlock-tls}}
        - {name: policy, configMap: {name: raftlock-policy}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
