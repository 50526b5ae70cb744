# Every released key of the Slurm provisioner, which refuses a key that it does not know.
coordinators: ["head.example:7420"]
state_dir: pools.state
interval: 15s
command_timeout: 30s
pools:
  npu:
    partition: ascend
    account: genomics
    qos: normal
    gres: npu:8
    devices: 8
    cpus: 96
    memory: 512G
    time_limit: 1-00:00:00
    sbatch_options: ["--constraint=910b"]
    labels: {chip: 910b}
    volumes: [name]
    projects: [name]
    slots: 64
    min: 0
    max: 4
    max_nodes: 2
    idle_timeout: 10m
    start_timeout: 10m
    handover: 10m
    scratch: /local/$USER
    setup: module load cann
    runnerd: runnerd
    runnerd_config: runnerd.yaml
