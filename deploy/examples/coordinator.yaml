# An example of /etc/skerry/coordinator.yaml, which "coordinator init" creates or completes.
# "coordinator --print-config" lists every key.
listen: :7420
advertise: https://head.example:7420
tls:
  cluster: true
placement:
  policy: spread
