autoscaling:
  enabled: true
  omitReplicas: false
