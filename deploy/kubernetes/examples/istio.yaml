# Sends the writes of all clients in the mesh through the gateways of ../gateway.yaml, and everything else straight
# to the API. The gateway's policy needs a route for each write: it returns 404 for the others.
#
# Istio routes by `Host`, so give the policy's upstream `host = "payments:9001"`.
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata:
  name: payments
spec:
  hosts: [payments]
  # The first rule that matches wins.
  http:
    # Without this rule, the gateway's own calls would come back to it.
    - name: from-the-gateway
      match:
        - sourceLabels:
            app.kubernetes.io/name: oncegate
      route:
        - destination: { host: payments, port: { number: 9001 } }
      # Istio retries by default. Behind the gateway, a retry runs the operation again.
      retries:
        attempts: 0
    # In front of the gateway, a retry of a request with a key is safe.
    - name: writes
      match:
        - method:
            regex: POST|PUT|PATCH|DELETE
      route:
        - destination: { host: oncegate, port: { number: 80 } }
    - name: reads
      route:
        - destination: { host: payments, port: { number: 9001 } }
