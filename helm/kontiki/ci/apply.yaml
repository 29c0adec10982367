apply:
  enabled: true
  prune: true
  prefix: shop.
  kinds: [queue, binding]
  allowDataLossInRevision: 1
  file: |
    [[queue]]
    name = "shop.billing"
