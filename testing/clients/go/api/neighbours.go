package main

import (
	"fmt"

	consul "github.com/hashicorp/consul/api"
)

// neighbours fires an event at one agent and waits for it at another, and then for the coordinate of that.
func neighbours(one, other *consul.Client) {
	name := must(other.Agent().NodeName())
	_, about := meta(other.Event().List("go", nil))
	wrote(one.Event().Fire(&consul.UserEvent{Name: "go", NodeFilter: "^nobody$"}, nil))
	id := wrote(one.Event().Fire(&consul.UserEvent{Name: "go", Payload: []byte("v1"), NodeFilter: name}, nil))
	listed, about := meta(other.Event().List("go", &consul.QueryOptions{WaitIndex: about.LastIndex, WaitTime: limit}))
	holds("one event", len(listed) == 1)
	equal("the event", []any{listed[0].ID, string(listed[0].Payload), about.LastIndex}, []any{id, "v1", one.Event().IDToIndex(id)})

	until("the other has measured", func() error {
		if first := must(other.Agent().Self())["Coord"]["Vec"].([]any)[0]; first == 0.0 {
			return fmt.Errorf("at the origin")
		}
		return nil
	})
	fmt.Println("walked through")
}
