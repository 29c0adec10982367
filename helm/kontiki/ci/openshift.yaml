openshift: true
networkPolicy: {restrictEgress: true}
backup: {enabled: true, claimName: backups}
