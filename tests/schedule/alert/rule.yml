# The alert of docs/scheduled-jobs.md.
groups:
  - name: jobs
    rules:
      - alert: JobIsLate
        expr: time() - max by (name) (max_over_time(mainstay_job_due_timestamp_seconds[1h])) > 3600
        for: 5m
