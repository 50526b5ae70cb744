package hint

var deniedNode = pattern(`/dev/(davinci|nvidia)[^\n]*Permission denied|Permission denied[^\n]*/dev/(davinci|nvidia)`)

// deviceNode explains a chip that a program lost by changing its user.
func (r Run) deviceNode() string {
	if !r.Failed || !deniedNode(r.Output) {
		return ""
	}
	return "su, sudo and similar programs drop the group that may open the chips, and on a runner that is not root, even the nodes' owner needs it; run the command with user NAME"
}

// oneDie explains why npu-smi fails in a lease of half an A3 card.
func (r Run) oneDie() string {
	if !r.Failed || !r.says("npu get board type failed. ret is -9005") {
		return ""
	}
	return "on an A3 server, npu-smi fails with -9005 unless it has both dies of a card; programs can still use one die, so skip npu-smi or set npu to 2"
}
