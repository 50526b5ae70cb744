# An example of /etc/skerry/runnerd.yaml, which "runnerd join" creates or completes.
# "runnerd --print-config" lists every key.
name: node17
coordinators: ["https://head.example:7420"]
data_dir: /var/lib/skerry/runnerd # on a local file system
labels: {rack: r4}
slots: 16
resources: {lend_slots: true}
limits:
  memory: 32GiB # for each execution
