"""Prints how many transfers /app/kernel.py makes for a small input. It needs a chip."""

import math
import os
import runpy
import sys
from unittest.mock import Mock

SIZE = 200

if not os.path.exists("/dev/fakenpu0"):
    sys.exit("there is no chip; run this with skerry-lease")
device = Mock()
device.load.side_effect = lambda offset, count: [1000.0] * count
runpy.run_path("/app/kernel.py")["softmax"](device, SIZE)
if not math.isclose(sum(sum(call.args[1]) for call in device.store.call_args_list), 1):
    sys.exit("the results do not add up to 1")
print(len(device.method_calls), "transfers")
