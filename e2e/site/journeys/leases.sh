#!/bin/bash
# A lease gives a command simulated chips for itself, also in an instance. They are numbered from 0.
chips='echo /dev/fakenpu[0-9]*'
prints '/dev/fakenpu[0-9]*' shell "$chips"

holder=$(skerry sh --background --concurrent --npu 1 "$chips; sleep 3600")
held() { skerry exec logs "$holder" | grep fakenpu; }
prints /dev/fakenpu0 eventually held
prints /dev/fakenpu0 shell --concurrent --npu 1 "$chips"

waiter=$(skerry sh --background --concurrent --npu 2 "$chips")
skerry exec status "$waiter" | has 'state *queued'
skerry exec cancel "$holder"
prints '/dev/fakenpu0 /dev/fakenpu1' skerry exec logs --follow "$waiter"

id=$(skerry instance start --image box --lease-npu 1)
prints '/dev/fakenpu[0-9]*' shell --instance "$id" "$chips"
prints /dev/fakenpu0 shell --instance "$id" --npu 1 "$chips"
prints /dev/fakenpu0 shell --instance "$id" "skerry-lease -- sh -c '$chips'"
skerry instance delete "$id"
