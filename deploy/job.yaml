# Runs a scheduled job once, although several clusters have this CronJob, or Kubernetes starts a second pod.
# The Job fails with status 122 if the run was skipped, or has failed elsewhere, so alert on failed Jobs.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: nightly
spec:
  schedule: "0 2 * * *"
  timeZone: Etc/UTC
  # A call after the interval would run the job a second time. So no Job is made late, and none is retried.
  startingDeadlineSeconds: 600
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        spec:
          restartPolicy: Never
          containers:
            - name: nightly
              image: nightly
              envFrom:
                - secretRef: { name: leasehold }
              # Only status 0 is a success here, so a shell turns 121 into that. `-E 0` would also hide a job that was
              # skipped. The trap passes on the signal by which Kubernetes stops the pod.
              command:
                - sh
                - -c
                - |
                  trap 'kill -TERM $!; wait $!; exit $?' TERM
                  leasehold run nightly --min-interval 1h --wait 10m -- nightly &
                  wait $!
                  status=$?
                  test $status = 121 || exit $status
