# An example for "skerry slurm run". Only time_limit is required.
# Paths may start with ~/ or be relative to this file. Compute nodes must see them too.
coordinators: ["head.example:7420"] # as compute nodes reach them; default: the client's
state_dir: pools.state # scripts, join tokens and logs; default: this file's name with .state
interval: 15s # between calls of squeue
command_timeout: 30s # of sbatch, squeue and scancel

pools:
  cpu:
    cpus: 16
    memory: 64G
    time_limit: 4:00:00
    max: 8

  npu:
    partition: ascend
    account: genomics
    projects: [genomics, default] # who may use the pool; default: all projects
    qos: normal
    gres: npu:8
    devices: 8 # default: the count of a GRES named npu, gpu or ascend*
    cpus: 96 # default: 1
    memory: 512G # default: the partition's
    time_limit: 1-00:00:00 # as for sbatch --time, or a duration such as 24h
    sbatch_options: ["--constraint=910b"]
    labels: {chip: 910b} # pool=npu is added
    min: 0
    max: 4 # default: min, max_nodes or 1; 0 empties the pool
    max_nodes: 2 # of one job, and so of a gang; default: 1
    idle_timeout: 10m
    start_timeout: 10m # for a running job's runner to connect or reconnect
    handover: 10m # reserved at the end; default: a quarter of time_limit, at most 5m
    scratch: /local/$USER # node-local; default: $SLURM_TMPDIR, $TMPDIR or /tmp
    setup: module load cann # runs first, in a login shell
    runnerd: ~/skerry/bin/runnerd # default: the one beside skerry
    runnerd_config: pilot.yaml # further runner settings, such as network policies
    volumes: [reference] # those that runnerd_config defines
    slots: 64 # concurrent executions per pilot; default: 4 per CPU, at least 8
