package slurm

import "testing"

func TestReservedCPUsAndMemoryAreNotAllocatable(t *testing.T) {
	for records, want := range map[string][2]int{
		"": {16, 64000},
		"CPUEfctv=14 CPUTot=16 RealMemory=64000 MemSpecLimit=16000 Reason=was CPUEfctv=1": {14, 48000},
		"CoresPerSocket=4 CPUTot=16 Sockets=2 CoreSpecCount=2 ThreadsPerCore=2":           {12, 64000},
		"CoresPerSocket=8 CPUTot=16 Sockets=2 CoreSpecCount=2 ThreadsPerCore=2":           {14, 64000},
		"CPUEfctv=14\nCPUEfctv=16\nPartitionName=a MaxMemPerCPU=1000":                     {14, 14000},
		"CPUEfctv=64\nPartitionName=a MaxMemPerNode=UNLIMITED":                            {16, 64000},
	} {
		if got := (Nodes{CPUs: 16, Mebibytes: 64000}).limitedBy(records); [2]int{got.CPUs, got.Mebibytes} != want {
			t.Errorf("%q: got %+v, want %v", records, got, want)
		}
	}
}

func FuzzNodeRecords(f *testing.F) {
	f.Add("CoresPerSocket=4 CPUTot=16 Sockets=0 CoreSpecCount=99\nMaxMemPerCPU=1")
	f.Fuzz(func(t *testing.T, records string) {
		if n := (Nodes{CPUs: 16, Mebibytes: 100}).limitedBy(records); n.CPUs < 1 || n.CPUs > 16 || n.Mebibytes < 1 || n.Mebibytes > 100 {
			t.Errorf("%+v", n)
		}
	})
}
