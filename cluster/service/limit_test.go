package service

import "testing"

func TestWaitingCallsDelayNoOthers(t *testing.T) {
	var h Host
	h.Register(Service{Calls: []Call{Method[None, []int]{Name: "wait", Waiting: true}.Handle(respond)}})
	admit := h.NewCallLimit()
	for i := range maxWaitingCalls + 1 {
		if _, err := admit("wait"); (err == nil) != (i < maxWaitingCalls) {
			t.Fatalf("waiting call %d: %v", i, err)
		}
	}

	if _, err := admit("status"); err != nil {
		t.Error(err)
	}
}
