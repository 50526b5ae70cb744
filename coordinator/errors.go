package coordinator

import "skerry.internal/coordinator/internal/cluster/consensus"

// ErrRemoved is returned by Serve when this coordinator was removed from its
// cluster.
var ErrRemoved = consensus.ErrRemoved

// ErrDiverged is returned by Serve when this coordinator's state came from a
// snapshot that was never the cluster's: a restore by command reached it and was
// cut off before it was acknowledged, and the others went on without it.
var ErrDiverged = consensus.ErrDiverged

// ErrRestoreCut is returned by Serve when this coordinator led, restored a
// snapshot by command, and lost the others before they had it.
var ErrRestoreCut = consensus.ErrRestoreCut

// ErrDataDirInUse is returned by New when another process has the data directory open.
var ErrDataDirInUse = consensus.ErrDataDirInUse

// ErrDamagedLog is returned by New when the Raft log's file is not what was
// written. The error names the file and what to do.
var ErrDamagedLog = consensus.ErrDamagedLog

// ErrDamagedSnapshot is returned by New when the newest snapshot is not what was
// written. The error names it and what to do.
var ErrDamagedSnapshot = consensus.ErrDamagedSnapshot
