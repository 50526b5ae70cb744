package hint

var deniedNode = pattern(`/dev/(davinci|nvidia)[^\n]*Permission denied|Permission denied[^\n]*/dev/(davinci|nvidia)`)

// deviceNode explains a chip that a program lost by changing its user.
func (r Run) deviceNode() string {
	if !r.Failed || !deniedNode(r.Output) {
		return ""
	}
	return "su, sudo and similar programs drop the group that may open the chips, and on a runner that is not root, even the nodes' owner needs it; run the command with user NAME"
}
