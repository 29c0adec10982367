ipFamilies: [IPv6, IPv4]
external: {enabled: true, domain: example.com, protocols: [amqp]}
