# An example for "skerry e2b". Every key is optional. A variable such as SKERRY_E2B_NETWORK
# overrides its key. Paths are relative to this file.
listen: 0.0.0.0:7430 # default: 127.0.0.1:7430
cert_file: e2b.crt # without these two, API keys travel in clear text
key_file: e2b.key
secret_file: e2b.secret # created if missing; default: beside the context file

network: mirror # policy of sandboxes and builds; default: the runner's
runner: cpu # a runner or pool; default: one is chosen

domain: sandboxes.example:7430 # previews are at PORT-ID.sandboxes.example:7430; default: none
public_previews: false # true: previews need no token, unless their sandbox asks for one

lease_npu: 0              # devices that each sandbox may lease from inside, with skerry-lease
ready_wait_seconds: 50    # how long a creation waits for a ready command; below the clients' request timeout
image_metadata_key: image # this metadata of a sandbox replaces its template's image

templates: # for all agents
  base: # the SDKs' default; without it, an instance has no image
    image: registry.example/debian:12
    cpus: 2
    memory: 4G
  code-interpreter-v1: # the code interpreter's default; without it, base
    image: registry.example/debian:12
    environment: jupyter
  web:
    image: registry.example/app:1
    user: app # default: user
    workdir: /srv # default: /home/user for that user, else the image's
    start: ./serve # runs in the background at each start
    ready: curl -sf localhost:8000 # repeated until it succeeds
