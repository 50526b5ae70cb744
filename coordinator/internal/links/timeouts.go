package links

import "time"

// A runner's answer to a short question.
const AskTimeout = 10 * time.Second

// CurrentTimeout bounds the wait for a runner that is linked but does not answer.
const CurrentTimeout = 2 * time.Second

const AttachTimeout = 10 * time.Second

// Pause before a head whose replication failed is tried again.
const ReplicaRetry = 10 * time.Second

// A replica that takes longer than this is tried again; what has arrived stays.
const ReplicaTimeout = 6 * time.Hour

// Runners that are asked for their next certificate at once.
const MaxConcurrent = 32
