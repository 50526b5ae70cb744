# Every released key of the E2B listener, which refuses a key that it does not know.
listen: 127.0.0.1:7430
cert_file: e2b.crt
key_file: e2b.key
secret_file: e2b.secret
network: name
runner: name
lease_npu: 1
domain: sandboxes.example:7430
public_previews: true
image_metadata_key: image
ready_wait_seconds: 30
templates:
  name:
    image: registry.example/app:1
    environment: name
    cpus: 2
    memory: 4G
    user: app
    workdir: /srv
    start: ./serve
    ready: "true"
