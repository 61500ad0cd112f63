# The key-value store and its etcd gateway. aisexec-gateway reads these settings only when it starts.
[kv]
# A key in the store whose value is a node name, such as Patroni's leader key. When the nodes of a two-node
# cluster lose contact, the named node fences first, and the other node delays its fencing (see
# amf.fence_delay). When the named node is proven powered off, the key's lease ends at once, provided that a
# client on that machine was the last to renew it.
leader_key = text(default='', change=reload)
# URLs on which aisexec-gateway listens, separated by spaces or commas, such as http://127.0.0.1:2379 or
# https://0.0.0.0:2379. http is allowed only on loopback. Without a URL, the gateway is off.
listen = text(default='', change=reload)
# File with the gateway's certificate chain in PEM format. Required for https.
tls_certificate = text(default='', change=reload)
# File with the gateway's private key in PEM format. Required for https.
tls_key = text(default='', change=reload)
# File with the certificate authority that signs the certificates of clients. Required for https.
tls_client_ca = text(default='', change=reload)
