package problem

import "testing"

func TestActionsFollowTheRemedy(t *testing.T) {
	list := Action{Name: "list_things", Text: "thing list"}
	sent := Missing("name", "no such thing").Suggest("find %q with %s", "a", list)
	relayed := Missing("id", "not found").WithRemedyOf(Of(Connect(sent)))
	p := Of(Connect(relayed))
	if p.Remedy != `find "a" with thing list` || len(p.Actions) != 1 || p.Actions[0].Name != list.Name || p.Actions[0].Text != list.Text {
		t.Errorf("received %v", p)
	}
	relayed.Remedy = "create it"
	if p := Of(relayed); len(p.Actions) != 0 {
		t.Errorf("a replaced remedy kept its actions: %v", p)
	}
}
