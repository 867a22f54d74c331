// Command api uses the whole API of Consul's Go client, github.com/hashicorp/consul/api, with a running agent.
//
//	api HOST:PORT [SCENARIO...]
//
// Each scenario prints PASS or FAIL and its name; the exit status is 1 if one failed. `api list` prints all names. The
// agent needs a `session_ttl_min` of 1 s, so that the session of a killed holder expires soon. With `hold-lock` or
// `hold-slot` as its first argument, this program is the holder that a scenario kills. With `lead HOST:PORT KEY` it holds
// a lock as applications do, for tests of clusters. With `neighbours HOST:PORT HOST:PORT` it uses two agents of one cluster.
// With `acl HOST:PORT` it bootstraps an agent that denies by default, manages its ACLs and logs in.
// With `operate HOST:PORT OLD NEW` it replaces the gossip key of three servers.
// With `fields HOST:PORT` it lists the fields in which the agent differs from the client's types.
package main

import (
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"time"

	consul "github.com/hashicorp/consul/api"
)

// limit is the longest time that an immediate event may take on a busy machine.
const limit = 60 * time.Second

// scenario is one test; it panics with a failure if a result is wrong.
type scenario struct {
	name string
	walk func(*walker)
}

// walker has what all scenarios need.
type walker struct {
	*consul.Client
	address string
}

// failure is an error that a scenario found.
type failure string

func failf(format string, args ...any) {
	panic(failure(fmt.Sprintf(format, args...)))
}

// ok ends the scenario if there is an error.
func ok(err error) {
	if err != nil {
		failf("%v\n%s", err, caller())
	}
}

// must returns the value, and ends the scenario if there is an error.
func must[T any](value T, err error) T {
	ok(err)
	return value
}

// meta is like must, for a read, which has three results.
func meta[T any](value T, meta *consul.QueryMeta, err error) (T, *consul.QueryMeta) {
	ok(err)
	return value, meta
}

// read is like must, for a read whose metadata does not matter.
func read[T any](value T, _ *consul.QueryMeta, err error) T {
	ok(err)
	return value
}

// wrote is like must, for a write.
func wrote[T any](value T, _ *consul.WriteMeta, err error) T {
	ok(err)
	return value
}

// equal compares the printed form of both values, which is also in the failure's message.
func equal(what string, seen, expected any) {
	if s, e := fmt.Sprintf("%v", seen), fmt.Sprintf("%v", expected); s != e {
		failf("%s: %s instead of %s\n%s", what, s, e, caller())
	}
}

func holds(what string, condition bool) {
	if !condition {
		failf("%s does not hold\n%s", what, caller())
	}
}

func caller() string {
	return string(debug.Stack())
}

// until repeats a call until it returns nil; after the time limit the failure has the last result.
func until(what string, probe func() error) {
	end := time.Now().Add(limit)
	for {
		err := probe()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			failf("%s: not within %v; last seen: %v", what, limit, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// soon returns the next value of a channel, or fails.
func soon[T any](what string, from <-chan T) T {
	select {
	case value := <-from:
		return value
	case <-time.After(limit):
		failf("%s: not within %v", what, limit)
		panic("unreachable")
	}
}

func main() {
	words := os.Args[1:]
	if len(words) == 0 {
		fmt.Fprintln(os.Stderr, "usage: api list | HOST:PORT [SCENARIO...]")
		os.Exit(2)
	}
	all := slices.Concat(registry, keys, locks, watches, stored, agents, snapshots)
	switch words[0] {
	case "list":
		for _, one := range all {
			fmt.Println(one.name)
		}
		return
	case "hold-lock", "hold-slot", "lead":
		hold(words[0], words[1], words[2])
		return
	case "acl":
		manageACLs(words[1])
		return
	case "fields":
		compareFields(words[1])
		return
	case "operate":
		operate(client(words[1]), words[2], words[3])
		return
	case "neighbours":
		neighbours(client(words[1]), client(words[2]))
		return
	}
	failed := false
	for _, one := range all {
		if len(words) > 1 && !slices.Contains(words[1:], one.name) {
			continue
		}
		if found := run(one, words[0]); found != "" {
			failed = true
			fmt.Printf("FAIL %s: %s\n", one.name, found)
		} else {
			fmt.Printf("PASS %s\n", one.name)
		}
	}
	if failed {
		os.Exit(1)
	}
}

// run runs one scenario with its own client.
func run(one scenario, address string) (found failure) {
	defer func() {
		switch caught := recover().(type) {
		case nil:
		case failure:
			found = caught
		default:
			found = failure(fmt.Sprintf("panicked: %v\n%s", caught, debug.Stack()))
		}
	}()
	one.walk(&walker{client(address), address})
	return ""
}

func client(address string) *consul.Client {
	config := consul.DefaultConfig()
	config.Address = address
	return must(consul.NewClient(config))
}
