# Keeps one instance of a command running. As a container's first process, `leasehold` forwards signals and reaps
# orphans. If a shell script comes first, use `docker run --init`.
#
# Standbys are never ready, so `kubectl rollout status` and `helm --wait` never return. Wait for the Service instead.
# A liveness probe on the port would kill the standbys. Never probe with `leasehold status`: it cannot tell leader
# from standby, and it fails in outages that the lease survives.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: relay
spec:
  replicas: 2
  # A rolling update would wait forever: the new pod for the lease, and the old one for the new pod.
  strategy:
    type: Recreate
  selector:
    matchLabels: { app: relay }
  template:
    metadata:
      labels: { app: relay }
    spec:
      containers:
        - name: relay
          image: relay
          command: [leasehold, elect, relay, --, relay]
          envFrom:
            - secretRef: { name: leasehold }
          # The command's own port: only the leader is ready, and the Service leads to it.
          readinessProbe:
            tcpSocket: { port: 8080 }
