# The values with which the chart gives the manifests in deploy/kubernetes. `make deploy-check` compares
# the two, so neither gets a setting that the other one lacks.
existingSecret: oncegate
image:
  repository: registry.example.com/oncegate
networkPolicy:
  egress:
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: redis
      ports:
        - port: 6379
    # The upstreams of the policies.
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: payments
      ports:
        - port: 9001
policies:
  payments.toml: |
    [upstream.payments]
    endpoints = ["http://payments:9001"]
    # The range of the cluster's services; other addresses of that name are not believed.
    allow_addresses = ["10.0.0.0/8"]

    [plugin.client-key]
    component = "builtin:header-key"

    [[route]]
    operation = "create-payment"
    match = { methods = ["POST"], path = "/v1/payments" }
    upstream = "payments"
    key = ["client-key"]
    missing_key = "reject"
    scope = { header = "X-Api-Key" }
    fingerprint = { accounts = true }
