# Sends the paths that have writes through the gateways of ../gateway.yaml, and all others straight to the API.
#
# An Ingress cannot match methods or headers. So reads of these paths pass the gateway too, unguarded. Its
# policy needs a route for each path below them: it returns 404 for the others.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: payments
spec:
  rules:
    - host: api.example.com
      http:
        paths:
          # The longest path wins. `Prefix` also takes `/v1/payments/` and what is below it.
          - path: /v1/payments
            pathType: Prefix
            backend:
              service: { name: oncegate, port: { number: 80 } }
          - path: /
            pathType: Prefix
            backend:
              service: { name: payments, port: { number: 9001 } }
