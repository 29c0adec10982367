monitoring: {enabled: true}
link:
  enabled: true
  secretName: link-secrets
  file: |
    [push.shipping]
    queue = "shipments"
    url = "https://hooks.example.com/shipments"
    secret_files = ["webhook.secret"]
