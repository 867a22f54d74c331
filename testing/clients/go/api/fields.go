package main

// Compares the fields of the client's types with those that an agent accepts and returns.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"

	consul "github.com/hashicorp/consul/api"
)

// write is a request with the client's type for its body.
type write struct {
	request string
	model   any
	// body is valid. `$N` stands for a number that no other request has.
	body string
	// result is the path that shows what was stored, unless the response does. `$ID` stands for the ID in the response.
	result string
}

var writes = []write{
	{"PUT agent/service/register", consul.AgentServiceRegistration{},
		`{"Name": "web", "Port": 80, "Check": {"TTL": "1h"}, "Checks": [{"TTL": "1h"}]}`, "agent/service/web"},
	{"PUT agent/check/register", consul.AgentCheckRegistration{}, `{"Name": "disk", "TTL": "1h"}`, "agent/checks?filter=Name==disk"},
	{"PUT catalog/deregister", consul.CatalogDeregistration{}, `{"Node": "gone"}`, ""},
	{"PUT catalog/register", consul.CatalogRegistration{},
		`{"Node": "h", "Address": "192.0.2.1", "Service": {"Service": "db"}, "Check": {"Name": "a", "Status": "passing"},
		  "Checks": [{"Name": "b", "Status": "passing"}]}`, "health/service/db"},
	{"PUT session/create", consul.SessionEntry{}, `{}`, "session/info/$ID"},
	{"POST query", consul.PreparedQueryDefinition{}, `{"Name": "$N", "Service": {"Service": "db"}}`, "query/$ID"},
	{"PUT txn", []struct{ KV consul.KVTxnOp }{}, `[{"KV": {"Verb": "set", "Key": "k"}}]`, ""},
	{"PUT txn", []struct{ Node consul.NodeTxnOp }{}, `[{"Node": {"Verb": "set", "Node": {"Node": "t", "Address": "192.0.2.2"}}}]`, ""},
	{"PUT txn", []struct{ Service consul.ServiceTxnOp }{},
		`[{"Service": {"Verb": "set", "Node": "t", "Service": {"ID": "s", "Service": "s"}}}]`, ""},
	{"PUT txn", []struct{ Check consul.CheckTxnOp }{}, `[{"Check": {"Verb": "set", "Check": {"Node": "t", "CheckID": "c"}}}]`, ""},
	{"PUT acl/policy", consul.ACLPolicy{}, `{"Name": "$N"}`, ""},
	{"PUT acl/role", consul.ACLRole{}, `{"Name": "$N"}`, ""},
	{"PUT acl/token", consul.ACLToken{}, `{}`, ""},
	{"PUT acl/auth-method", consul.ACLAuthMethod{}, authMethod, ""},
	{"PUT acl/binding-rule", consul.ACLBindingRule{}, `{"AuthMethod": "jwt", "BindType": "service", "BindName": "web"}`, ""},
	{"PUT config", consul.ServiceConfigEntry{}, `{"Kind": "service-defaults", "Name": "web"}`, "config/service-defaults/web"},
	{"PUT config", consul.ProxyConfigEntry{}, `{"Kind": "proxy-defaults", "Name": "global"}`, "config/proxy-defaults/global"},
	{"PUT config", consul.APIGatewayConfigEntry{},
		`{"Kind": "api-gateway", "Name": "api", "Listeners": [{"Name": "a", "Port": 80, "Protocol": "http"}]}`, ""},
	{"PUT config", consul.HTTPRouteConfigEntry{}, `{"Kind": "http-route", "Name": "http"}`, ""},
	{"PUT config", consul.TCPRouteConfigEntry{}, `{"Kind": "tcp-route", "Name": "tcp"}`, ""},
	{"PUT config", consul.IngressGatewayConfigEntry{}, `{"Kind": "ingress-gateway", "Name": "ingress"}`, ""},
	{"PUT config", consul.TerminatingGatewayConfigEntry{}, `{"Kind": "terminating-gateway", "Name": "terminating"}`, ""},
	{"PUT config", consul.ServiceResolverConfigEntry{}, `{"Kind": "service-resolver", "Name": "resolver"}`, ""},
	{"PUT config", consul.ServiceIntentionsConfigEntry{},
		`{"Kind": "service-intentions", "Name": "intentions", "Sources": [{"Name": "a", "Action": "allow"}]}`, ""},
	{"PUT config", consul.MeshConfigEntry{}, `{"Kind": "mesh"}`, ""},
	{"PUT connect/intentions/exact?source=a&destination=b", consul.Intention{}, `{"Action": "allow"}`, "connect/intentions"},
	{"PUT coordinate/update", consul.CoordinateEntry{}, `{"Node": "h", "Coord": {"Vec": [0, 0, 0, 0, 0, 0, 0, 0]}}`, ""},
	{"PUT operator/autopilot/configuration", consul.AutopilotConfiguration{},
		`{"LastContactThreshold": "1s", "ServerStabilizationTime": "1s"}`, "operator/autopilot/configuration"},
	{"POST agent/connect/authorize", consul.AgentAuthorizeParams{},
		`{"Target": "b", "ClientCertURI": "spiffe://x.consul/ns/default/dc/dc1/svc/a"}`, ""},
}

const authMethod = `{"Name": "$N", "Type": "jwt", "Config": {"JWTValidationPubKeys":
	["-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEA5T3k6EycL0qID75s/KLE0xjYJqQt2QBm7yYL1HJDRiA=\n-----END PUBLIC KEY-----"]}}`

// reads has the client's type for the response of each path.
var reads = map[string]any{
	"acl/auth-method/jwt":              consul.ACLAuthMethod{},
	"acl/auth-methods":                 []consul.ACLAuthMethodListEntry{},
	"acl/binding-rules":                []consul.ACLBindingRule{},
	"acl/policies":                     []consul.ACLPolicyListEntry{},
	"acl/replication":                  consul.ACLReplicationStatus{},
	"acl/roles":                        []consul.ACLRole{},
	"acl/token/self":                   consul.ACLToken{},
	"acl/tokens":                       []consul.ACLTokenListEntry{},
	"agent/checks":                     map[string]consul.AgentCheck{},
	"agent/connect/ca/leaf/web":        consul.LeafCert{},
	"agent/members":                    []consul.AgentMember{},
	"agent/services":                   map[string]consul.AgentService{},
	"catalog/node/h":                   consul.CatalogNode{},
	"catalog/service/db":               []consul.CatalogService{},
	"connect/ca/roots":                 consul.CARootList{},
	"health/service/db":                []consul.ServiceEntry{},
	"kv/k":                             []consul.KVPair{},
	"operator/autopilot/configuration": consul.AutopilotConfiguration{},
	"operator/raft/configuration":      consul.RaftConfiguration{},
	"query":                            []consul.PreparedQueryDefinition{},
	"session/list":                     []consul.SessionEntry{},
}

// volatile matches what differs between two equal writes: numbered names, UUIDs, indexes, hashes and times.
var volatile = regexp.MustCompile(`numbered-\d+|[0-9a-f-]{36}|Index": ?\d+|(Hash|CreateTime|edAt)": ?"[^"]*"`)

// ofEnterprise matches the fields that only Consul Enterprise has.
var ofEnterprise = regexp.MustCompile(`^(Namespace|Partition)$`)

type comparison struct {
	address  string
	requests int
	findings map[string]bool
}

// compareFields prints a line for each field in which the agent and the client differ.
func compareFields(address string) {
	c := comparison{address: address, findings: map[string]bool{}}
	c.require("PUT acl/auth-method", strings.Replace(authMethod, "$N", "jwt", 1))

	for _, one := range writes {
		c.tryNulls(one, reflect.TypeOf(one.model), nil, map[reflect.Type]bool{})
		c.require(one.request, one.body)
	}
	for path, model := range reads {
		c.compareResponse(reflect.TypeOf(model), parse(c.require("GET "+path, "")))
	}

	for _, finding := range slices.Sorted(maps.Keys(c.findings)) {
		fmt.Println(finding)
	}
}

func (c *comparison) send(request, body string) (status int, response string) {
	c.requests++
	body = strings.ReplaceAll(body, "$N", fmt.Sprint("numbered-", c.requests))

	method, path, _ := strings.Cut(request, " ")
	sent := must(http.NewRequest(method, "http://"+c.address+"/v1/"+path, bytes.NewBufferString(body)))
	sent.Header.Set("X-Consul-Token", os.Getenv("CONSUL_HTTP_TOKEN"))

	received := must(http.DefaultClient.Do(sent))
	defer received.Body.Close()
	return received.StatusCode, string(must(io.ReadAll(received.Body)))
}

func (c *comparison) require(request, body string) string {
	status, response := c.send(request, body)
	equal(request+": "+response, status, http.StatusOK)
	return response
}

// effect sends a write, and describes its response and what it has stored.
func (c *comparison) effect(one write, body any) string {
	status, response := c.send(one.request, string(must(json.Marshal(body))))
	if status == http.StatusOK && one.result != "" {
		response = c.require("GET "+strings.Replace(one.result, "$ID", volatile.FindString(response), 1), "")
	}
	return fmt.Sprint(status, volatile.ReplaceAllString(response, ""))
}

// step leads from a JSON value to one within it.
type step struct {
	// field is empty for the first item of a list.
	field string
}

// tryNulls sends each field of a type as null. In Go that has the same effect as leaving the field out, with few exceptions.
func (c *comparison) tryNulls(one write, model reflect.Type, path []step, seen map[reflect.Type]bool) {
	switch model.Kind() {
	case reflect.Pointer:
		c.tryNulls(one, model.Elem(), path, seen)
	case reflect.Slice:
		c.tryNulls(one, model.Elem(), append(path, step{}), seen)
	case reflect.Struct:
		if seen[model] {
			return
		}
		seen[model] = true

		for _, field := range fieldsOf(model) {
			absent := c.effect(one, edit(parse(one.body), path, func(it object) { delete(it, field.name) }))
			null := c.effect(one, edit(parse(one.body), path, func(it object) { it[field.name] = nil }))

			if null == absent {
				c.tryNulls(one, field.model, append(path, step{field.name}), seen)
			} else if strings.Contains(null, "unknown field") || strings.Contains(null, "invalid config key") {
				c.note("refused", model, field.name)
			} else {
				c.note("null-differs", model, field.name)
			}
		}
	}
}

// edit changes the object at a path, which it creates if necessary.
func edit(value any, path []step, change func(object)) any {
	if len(path) > 0 && path[0].field == "" {
		items, _ := value.([]any)
		return []any{edit(append(items, nil)[0], path[1:], change)}
	}

	members, exists := value.(object)
	if !exists {
		members = object{}
	}
	if len(path) == 0 {
		change(members)
	} else {
		members[path[0].field] = edit(members[path[0].field], path[1:], change)
	}
	return members
}

// compareResponse notes the required fields that a value lacks, and its fields that the client does not have.
func (c *comparison) compareResponse(model reflect.Type, value any) {
	items, _ := value.([]any)
	members, _ := value.(object)

	switch model.Kind() {
	case reflect.Pointer:
		c.compareResponse(model.Elem(), value)
	case reflect.Slice, reflect.Map:
		for _, item := range slices.AppendSeq(items, maps.Values(members)) {
			c.compareResponse(model.Elem(), item)
		}
	case reflect.Struct:
		// Consul writes an object that is not set as {}.
		if len(members) == 0 {
			return
		}

		for _, field := range fieldsOf(model) {
			if member, exists := members[field.name]; exists {
				c.compareResponse(field.model, member)
			} else if !field.isOptional {
				c.note("missing", model, field.name)
			}
			delete(members, field.name)
		}
		for name := range members {
			c.note("extra", model, name)
		}
	}
}

func (c *comparison) note(verdict string, model reflect.Type, name string) {
	if !ofEnterprise.MatchString(name) {
		c.findings[verdict+" "+model.Name()+"."+name] = true
	}
}

// jsonField is a field of a struct as it is in JSON.
type jsonField struct {
	name       string
	model      reflect.Type
	isOptional bool
}

func fieldsOf(model reflect.Type) []jsonField {
	var fields []jsonField
	for _, field := range reflect.VisibleFields(model) {
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name == "" {
			name = field.Name
		}
		if field.IsExported() && !field.Anonymous && name != "-" {
			fields = append(fields, jsonField{name, field.Type, options == "omitempty"})
		}
	}
	return fields
}

func parse(text string) (value any) {
	ok(json.Unmarshal([]byte(text), &value))
	return value
}
