# Four machines that share one run. In this indexed Job, each pod runs the shard with its index.
#
#   START_AT=$(date -u -d '+2 minutes' +%Y-%m-%dT%H:%M:%SZ)
#   sed "s/START_AT/$START_AT/" deploy/loadgen-job.yaml | kubectl apply -f -
#   kubectl wait --for=condition=complete --timeout=15m job/loadgen
#   loadgen merge results/shard-*/*        # wherever the volume is mounted
#
# completions and parallelism must both equal the number of shards in --shard. A pod that is ready too late
# reports this and fails, and so does the Job, because a shard that starts later than the others cannot be
# part of their run. Build the image from the Dockerfile, and push it to your registry.
apiVersion: batch/v1
kind: Job
metadata:
  name: loadgen
spec:
  completionMode: Indexed
  completions: 4
  parallelism: 4
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      # Use a separate machine for each shard, so that they do not slow each other down.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              job-name: loadgen
      containers:
        - name: loadgen
          image: registry.example/loadgen
          command: ["/bin/sh", "-c"]
          args:
            - >-
              exec loadgen run
              --shard "$((JOB_COMPLETION_INDEX + 1))/4"
              --start-at START_AT
              --endpoints redis://lease-0.lease:6379,redis://lease-1.lease:6379,redis://lease-2.lease:6379
              --nodes 160 --rate 8000 --keys 800 --seed 1
              --out "/results/shard-$JOB_COMPLETION_INDEX"
          resources:
            requests:
              cpu: "2"
              memory: 512Mi
          volumeMounts:
            - name: results
              mountPath: /results
      volumes:
        - name: results
          persistentVolumeClaim:
            claimName: loadgen-results
