package main

import (
	"fmt"
	"reflect"
	"sync"
	"time"

	consul "github.com/hashicorp/consul/api"
	"github.com/hashicorp/serf/coordinate"
)

// stored has the scenarios of prepared queries, coordinates, config entries and intentions.
var stored = []scenario{
	{"a prepared query is stored, executed and waited for", preparedQueries},
	{"lists are sorted by the distance of nodes", nearest},
	{"config entries are read as they were written", configEntries},
	{"a config entry is compared, set and waited for", configEntryChanges},
	{"intentions are written by id and by names", intentions},
}

// placed registers an instance of a service on a node of its own, and returns what removes the node.
func placed(w *walker, service, node string, tags ...string) func() {
	instance := &consul.AgentService{Service: service, Port: 80, Tags: tags}
	must(w.Catalog().Register(&consul.CatalogRegistration{Node: node, Address: "10.7.0.1", Service: instance}, nil))
	return func() { must(w.Catalog().Deregister(&consul.CatalogDeregistration{Node: node}, nil)) }
}

func nodesOf(result *consul.PreparedQueryExecuteResponse) (names []string) {
	for _, entry := range result.Nodes {
		names = append(names, entry.Node.Node)
	}
	return names
}

func preparedQueries(w *walker) {
	defer placed(w, "cache", "q-main", "main")()
	defer placed(w, "cache", "q-spare", "spare")()
	queries := w.PreparedQuery()
	_, before := meta(queries.List(nil))
	waiting := blocked(func() ([]*consul.PreparedQueryDefinition, *consul.QueryMeta, error) {
		return queries.List(&consul.QueryOptions{WaitIndex: before.LastIndex, WaitTime: 5 * time.Minute})
	})
	query := &consul.PreparedQueryDefinition{
		Name:     "geo-",
		Template: consul.QueryTemplate{Type: "name_prefix_match", Regexp: `^geo-(\w+)-?(.*)$`, RemoveEmptyTags: true},
		Service: consul.ServiceQuery{
			Service: "${match(1)}", Tags: []string{"${match(2)}"}, NodeMeta: map[string]string{},
			Failover: consul.QueryFailoverOptions{NearestN: 2, Datacenters: []string{"dc2"}},
		},
		DNS: consul.QueryDNSOptions{TTL: "10s"},
	}
	query.ID = wrote(queries.Create(query, nil))
	equal("listed after waiting", len(soon("the list", waiting).value), 1)
	holds("read as written", reflect.DeepEqual(read(queries.Get(query.ID, nil))[0], query))
	equal("with a tag", nodesOf(read(queries.Execute("geo-cache-spare", nil))), []string{"q-spare"})
	all := read(queries.Execute("geo-cache", &consul.QueryOptions{UseCache: true}))
	equal("without", []any{len(all.Nodes), all.Service, all.DNS.TTL, all.Datacenter}, []any{2, "cache", "10s", "dc1"})
	query.Service.Tags = []string{"!spare"}
	must(queries.Update(query, nil))
	equal("changed", nodesOf(read(queries.Execute("geo-cache", nil))), []string{"q-main"})
	must(queries.Delete(query.ID, nil))
	_, _, err := queries.Execute("geo-cache", nil)
	equal("deleted", err, "Unexpected response code: 404 (Query not found)")
}

func nearest(w *walker) {
	move := func(node string, seconds float64) {
		at := coordinate.NewCoordinate(coordinate.DefaultConfig())
		at.Vec[0] = seconds
		must(w.Coordinate().Update(&consul.CoordinateEntry{Node: node, Coord: at}, nil))
		equal("read as written", *read(w.Coordinate().Node(node, nil))[0].Coord, *at)
	}
	for number, node := range []string{"far-a", "far-b", "far-c"} {
		defer placed(w, "far", node)()
		move(node, 0.01*float64(number*number))
	}
	order := func() (names []string) {
		for _, entry := range read(w.Health().Service("far", "", true, &consul.QueryOptions{Near: "far-c"})) {
			names = append(names, entry.Node.Node)
		}
		return names
	}
	equal("sorted", order(), []string{"far-c", "far-b", "far-a"})
	move("far-a", 0.05)
	equal("sorted again", order(), []string{"far-c", "far-a", "far-b"})
}

func configEntries(w *walker) {
	limit, entries := 0, w.ConfigEntries()
	headers := &consul.HTTPHeaderModifiers{Set: map[string]string{"x-a": "1"}, Remove: []string{"x-b"}}
	parents := []consul.ResourceReference{{Kind: consul.APIGateway, Name: "gate"}}
	for _, written := range []consul.ConfigEntry{
		&consul.ProxyConfigEntry{Kind: consul.ProxyDefaults, Name: "global", Config: map[string]any{"protocol": "http", "n": 1.5},
			TransparentProxy: &consul.TransparentProxyConfig{}, AccessLogs: &consul.AccessLogsConfig{}},
		&consul.ServiceConfigEntry{Kind: consul.ServiceDefaults, Name: "shop", Protocol: "http", Meta: map[string]string{"a": "b"},
			TransparentProxy: &consul.TransparentProxyConfig{DialedDirectly: true},
			UpstreamConfig: &consul.UpstreamConfiguration{Defaults: &consul.UpstreamConfig{
				Limits:             &consul.UpstreamLimits{MaxConnections: &limit},
				PassiveHealthCheck: &consul.PassiveHealthCheck{Interval: 2 * time.Second, MaxFailures: 3}}}},
		&consul.ServiceResolverConfigEntry{Kind: consul.ServiceResolver, Name: "shop", DefaultSubset: "v1",
			Subsets:        map[string]consul.ServiceResolverSubset{"v1": {Filter: "Service.Meta.v == 1"}},
			Failover:       map[string]consul.ServiceResolverFailover{"*": {Datacenters: []string{"dc2"}}},
			ConnectTimeout: 1500 * time.Millisecond,
			LoadBalancer: &consul.LoadBalancer{Policy: "maglev", HashPolicies: []consul.HashPolicy{
				{Field: "cookie", FieldValue: "id", CookieConfig: &consul.CookieConfig{TTL: time.Minute}}}}},
		&consul.ServiceSplitterConfigEntry{Kind: consul.ServiceSplitter, Name: "shop", Splits: []consul.ServiceSplit{
			{Weight: 33.33, RequestHeaders: headers}, {Weight: 66.67, Service: "other"}}},
		&consul.ServiceRouterConfigEntry{Kind: consul.ServiceRouter, Name: "shop", Routes: []consul.ServiceRoute{{
			Match:       &consul.ServiceRouteMatch{HTTP: &consul.ServiceRouteHTTPMatch{PathPrefix: "/a", Methods: []string{"GET"}}},
			Destination: &consul.ServiceRouteDestination{RequestTimeout: 5 * time.Second, RetryOnStatusCodes: []uint32{503}}}}},
		&consul.IngressGatewayConfigEntry{Kind: consul.IngressGateway, Name: "in", TLS: consul.GatewayTLSConfig{Enabled: true},
			Listeners: []consul.IngressListener{{Port: 80, Protocol: "http", Services: []consul.IngressService{
				{Name: "shop", Hosts: []string{"shop.example"}, ResponseHeaders: headers}}}}},
		&consul.TerminatingGatewayConfigEntry{Kind: consul.TerminatingGateway, Name: "out",
			Services: []consul.LinkedService{{Name: "bank", CAFile: "/ca.pem", SNI: "bank.example"}}},
		&consul.ServiceIntentionsConfigEntry{Kind: consul.ServiceIntentions, Name: "shop", Sources: []*consul.SourceIntention{
			{Name: "web", Action: "allow", Precedence: 9, Type: "consul"}}},
		&consul.MeshConfigEntry{TLS: &consul.MeshTLSConfig{Incoming: &consul.MeshDirectionalTLSConfig{TLSMinVersion: "TLSv1_2"}}},
		&consul.ExportedServicesConfigEntry{Name: "default", Services: []consul.ExportedService{
			{Name: "shop", Consumers: []consul.ServiceConsumer{{Peer: "east"}}}}},
		&consul.APIGatewayConfigEntry{Kind: consul.APIGateway, Name: "gate",
			Listeners: []consul.APIGatewayListener{{Name: "plain", Port: 80, Protocol: "http"}, {Name: "calls", Port: 81, Protocol: "grpc"}}},
		&consul.HTTPRouteConfigEntry{Kind: consul.HTTPRoute, Name: "pages", Parents: parents,
			Rules: []consul.HTTPRouteRule{{Services: []consul.HTTPService{{Name: "shop", Weight: 2}}}}},
		&consul.TCPRouteConfigEntry{Kind: consul.TCPRoute, Name: "data", Parents: parents, Services: []consul.TCPService{{Name: "db"}}},
		&consul.FileSystemCertificateConfigEntry{Kind: consul.FileSystemCertificate, Name: "cert", Certificate: "/c", PrivateKey: "/k"},
		&consul.JWTProviderConfigEntry{Kind: consul.JWTProvider, Name: "login", ClockSkewSeconds: 30, JSONWebKeySet: &consul.JSONWebKeySet{
			Remote: &consul.RemoteJWKS{URI: "https://login.example", CacheDuration: time.Hour}}},
	} {
		kind, name := written.GetKind(), written.GetName()
		holds(kind+" is written", wrote(entries.Set(written, nil)))
		for _, found := range append(read(entries.List(kind, nil)), read(entries.Get(kind, name, nil))) {
			holds(kind+" has an index", found.GetModifyIndex() > 0)
			for _, index := range []string{"CreateIndex", "ModifyIndex"} {
				reflect.ValueOf(found).Elem().FieldByName(index).SetUint(0)
			}
			holds(fmt.Sprintf("%+v equals %+v", found, written), reflect.DeepEqual(found, written))
		}
		must(entries.Delete(kind, name, nil))
		equal(kind+" is deleted", len(read(entries.List(kind, nil))), 0)
	}
}

func configEntryChanges(w *walker) {
	entries := w.ConfigEntries()
	_, before := meta(entries.List(consul.ServiceDefaults, nil))
	waiting := blocked(func() (consul.ConfigEntry, *consul.QueryMeta, error) {
		options := &consul.QueryOptions{WaitIndex: before.LastIndex, WaitTime: 5 * time.Minute}
		return entries.Get(consul.ServiceDefaults, "late", options)
	})
	entry := &consul.ServiceConfigEntry{Kind: consul.ServiceDefaults, Name: "late", Protocol: "tcp"}
	holds("a new one is created", wrote(entries.CAS(entry, 0, nil)))
	came := soon("the entry", waiting)
	ok(came.err)
	entry.Protocol = "grpc"
	holds("it is not created twice", !wrote(entries.CAS(entry, 0, nil)))
	holds("it is replaced", wrote(entries.CAS(entry, came.value.GetModifyIndex(), nil)))
	holds("a stale index deletes nothing", !wrote(entries.DeleteCAS(entry.Kind, "late", came.value.GetModifyIndex(), nil)))
	found := read(entries.List(entry.Kind, &consul.QueryOptions{Filter: "Protocol == grpc"}))
	holds("it is deleted", wrote(entries.DeleteCAS(entry.Kind, "late", found[0].GetModifyIndex(), nil)))
}

func intentions(w *walker) {
	connect := w.Connect()
	// Terraform creates several at once.
	ids := make([]string, 8)
	var writers sync.WaitGroup
	for number := range ids {
		writers.Go(func() {
			ids[number], _, _ = connect.IntentionCreate(&consul.Intention{SourceName: fmt.Sprint("from-", number),
				DestinationName: "vault", Action: "deny", Meta: map[string]string{"by": "id"}}, nil)
		})
	}
	writers.Wait()
	equal("all are kept", len(read(connect.Intentions(nil))), len(ids))
	allowed := func(source string) bool {
		return read(connect.IntentionCheck(&consul.IntentionCheck{Source: source, Destination: "vault"}, nil))
	}
	first := read(connect.IntentionGet(ids[0], nil))
	equal("by id", []any{first.SourceName, first.Meta, first.Precedence, allowed("from-0")}, "[from-0 map[by:id] 9 false]")
	first.Action = "allow"
	must(connect.IntentionUpdate(first, nil))
	equal("updated", []any{allowed("from-0"), read(connect.IntentionGet(ids[0], nil)).CreatedAt}, []any{true, first.CreatedAt})
	for _, id := range ids[1:] {
		must(connect.IntentionDelete(id, nil))
	}
	must(connect.IntentionUpsert(&consul.Intention{SourceName: "*", DestinationName: "vault", Action: "deny"}, nil))
	equal("precedence", []bool{allowed("from-0"), allowed("other")}, []bool{true, false})
	matches := read(connect.IntentionMatch(&consul.IntentionMatch{By: "source", Names: []string{"from-0", "other"}}, nil))
	equal("matches", []int{len(matches["from-0"]), len(matches["other"])}, []int{2, 1})
	must(connect.IntentionDeleteExact("from-0", "vault", nil))
	must(connect.IntentionDeleteExact("*", "vault", nil))
	holds("none is left", read(connect.IntentionGetExact("*", "vault", nil)) == nil)
	equal("nor their entry", len(read(w.ConfigEntries().List(consul.ServiceIntentions, nil))), 0)
}
