# Who may reach a gateway, and whom it may reach. Whoever reaches the admin port with its token can
# free a key that may have been executed; whoever reaches Redis can read every stored response.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: oncegate
  labels:
    app.kubernetes.io/name: oncegate
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: oncegate
  policyTypes: [Ingress, Egress]
  ingress:
    # Clients: narrow it to your ingress controller, if there is one.
    - ports:
        - port: http
    # Prometheus. Probes come from the node, which is always let in.
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - port: admin
  egress:
    # DNS. With NodeLocal DNSCache, add an `ipBlock` for the `nameserver` in a pod's /etc/resolv.conf.
    - to:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              k8s-app: kube-dns
      ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
    # OpenShift. A policy sees the port of the pods, not that of their Service.
    - to:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: openshift-dns
      ports:
        - port: 5353
          protocol: UDP
        - port: 5353
          protocol: TCP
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
