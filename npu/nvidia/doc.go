// Package nvidia finds NVIDIA's GPUs: which there are and their nodes by the
// kernel driver's files in /proc, and how they fare by nvidia-smi.
//
// One GPU that has fallen off the bus makes nvidia-smi fail, or hang, for all. Then
// each GPU is asked for alone, so that the others are still offered.
//
// GPUs that are divided into MIG devices are listed with a fault. Package cdi offers
// their parts, by the specs that the vendor's toolkit generates; it then does so for
// all GPUs of the host, in place of this driver.
//
// Fault codes (Xids) come from the kernel log, and their default actions follow NVIDIA's device
// plugin. Unlike that plugin, Skerry offers a GPU again once it passes the test program.
//
// None of this has run on real hardware. The files that a sandbox gets follow the sources of
// nvidia-modprobe, NCCL and the container toolkit, and published traces of CUDA.
package nvidia
