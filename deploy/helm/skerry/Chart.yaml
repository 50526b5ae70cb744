apiVersion: v2
name: skerry
description: Runs agents' work in sandboxes, on CPUs and Ascend NPUs
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.21.0-0"
