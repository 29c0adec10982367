backup: {enabled: true, s3Url: "s3://backups/kontiki", secretName: s3-credentials}
jobs:
  labels: {team: platform}
  annotations: {example.com/owner: platform}
  podAnnotations: {sidecar.istio.io/inject: "false"}
