package main

import (
	"fmt"
	"strings"
	"time"

	consul "github.com/hashicorp/consul/api"
)

// operate replaces the gossip key of a cluster, and changes the configuration of its autopilot.
func operate(agent *consul.Client, old, next string) {
	operator := agent.Operator()
	ok(operator.KeyringInstall(next, nil))
	refusal := operator.KeyringRemove(old, nil)
	holds("the key in use stays", refusal != nil && strings.Contains(refusal.Error(), "primary key"))
	ok(operator.KeyringUse(next, &consul.WriteOptions{RelayFactor: 2}))
	ok(operator.KeyringRemove(old, nil))
	pools := must(operator.KeyringList(nil))
	holds("the WAN pool and the LAN pool", len(pools) == 2 && pools[0].WAN && !pools[1].WAN)
	for _, pool := range pools {
		all := map[string]int{next: pool.NumNodes}
		equal("the keys", []any{pool.Keys, pool.PrimaryKeys}, []any{all, all})
	}
	equal("local pools", len(must(operator.KeyringList(&consul.QueryOptions{LocalOnly: true}))), 1)

	config := must(operator.AutopilotGetConfiguration(nil))
	config.MinQuorum, config.LastContactThreshold = 3, consul.NewReadableDuration(time.Second)
	holds("a write with the current index", must(operator.AutopilotCASConfiguration(config, nil)))
	holds("no write with the former index", !must(operator.AutopilotCASConfiguration(config, nil)))
	config = must(operator.AutopilotGetConfiguration(nil))
	equal("the configuration", []any{config.MinQuorum, config.LastContactThreshold}, []any{3, "1s"})
	until("all servers are healthy", func() error {
		health, state := must(operator.AutopilotServerHealth(nil)), must(operator.AutopilotState(nil))
		if !health.Healthy || health.FailureTolerance != 1 || len(state.Voters) != 3 {
			return fmt.Errorf("%+v %+v", health, state)
		}
		return nil
	})
	fmt.Println("walked through")
}
