# Sends the writes through the gateways of ../gateway.yaml, and everything else straight to the API.
# The gateway's policy needs a route for each write: it returns 404 for the others.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: payments
spec:
  parentRefs:
    - name: edge
  hostnames: [api.example.com]
  rules:
    # Among equal paths, a match with a method wins. A rule with a longer path would win over both.
    - matches:
        - { method: POST, path: { type: PathPrefix, value: /v1 } }
        - { method: PUT, path: { type: PathPrefix, value: /v1 } }
        - { method: PATCH, path: { type: PathPrefix, value: /v1 } }
        - { method: DELETE, path: { type: PathPrefix, value: /v1 } }
      backendRefs:
        - { name: oncegate, port: 80 }
      # Longer than the policy's `upstream_timeout`, so that the client gets the gateway's response.
      timeouts:
        request: 65s
    - matches:
        - path: { type: PathPrefix, value: /v1 }
      backendRefs:
        - { name: payments, port: 9001 }
