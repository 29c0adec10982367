tls: {secretName: our-certificate}
access: {secretName: our-administrator}
monitoring: {secretName: our-token}
image: {pullSecrets: [registry]}
