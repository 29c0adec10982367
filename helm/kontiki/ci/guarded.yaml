upgradeOnlyIfHealthy: true
persistence: {deleteWithRelease: true}
networkPolicy:
  clients: [{podSelector: {}}]
  monitoring: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
  restrictEgress: true
