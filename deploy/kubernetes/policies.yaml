# What the gateway serves. `kubectl apply` a change and every gateway reloads it within a minute or
# so, while traffic flows; a policy with a mistake changes nothing (`oncegate_reloads_total`).
# No new pod can start with it, though: run `oncegate check` first. A change of a setting, such as
# `[listener]`, needs `kubectl rollout restart deployment/oncegate`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: oncegate-policies
  labels:
    app.kubernetes.io/name: oncegate
data:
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
