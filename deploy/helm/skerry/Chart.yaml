apiVersion: v2
name: skerry
description: Runs agents' work in sandboxes, on CPUs and Ascend NPUs
type: application
version: 0.1.0
appVersion: dev
kubeVersion: ">=1.21.0-0"
