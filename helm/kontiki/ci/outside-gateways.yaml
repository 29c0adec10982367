external: {enabled: true, domain: example.com, protocols: [sqs, amqp, management, kurrentdb, registry]}
