package main

import "skerry.internal/cmd/skerry/internal/local"

var host local.Host
