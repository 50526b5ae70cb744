apiVersion: v2
name: skerry
description: Runs agents' work in sandboxes, on CPUs and Ascend NPUs
type: application
version: 0.8.0-dev
appVersion: 0.8.0-dev
kubeVersion: ">=1.21.0-0"
