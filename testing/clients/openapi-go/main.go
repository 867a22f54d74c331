// Uses the client that OpenAPI Generator has written into the directory `rutter`.
//
//	main URL TAG/OPERATION...
//
// At the end it calls the named reads, with `web` for a path parameter, and prints those that it has decoded.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"reflect"
	"strconv"
	"strings"
	"time"

	"generated/rutter"
)

var ctx = context.Background()

func main() {
	configuration := rutter.NewConfiguration()
	configuration.Servers[0].URL = os.Args[1]
	client := rutter.NewAPIClient(configuration)

	registerAndFind(client)
	holdLock(client)
	deleteKeys(client)
	for _, operation := range os.Args[2:] {
		read(client, operation)
	}
}

func registerAndFind(client *rutter.APIClient) {
	service := rutter.NewServiceDefinition("web")
	service.SetPort(8080)
	service.SetCheck(rutter.ServiceCheck{TTL: rutter.PtrString("1h")})
	_, err := client.RegistrationAPI.RegisterService(ctx).ServiceDefinition(*service).Execute()
	check(err)

	// The agent syncs to the catalog in the background, so a blocking query waits for the instance.
	query := client.HealthAPI.FindInstances(ctx, "web").Passing(false).Wait("1m")
	found, response, err := query.Execute()
	check(err)
	if len(found) == 0 {
		index, err := strconv.ParseInt(response.Header.Get("X-Consul-Index"), 10, 64)
		check(err)
		found = must(query.Index(index).Execute())
	}

	expect("the port", found[0].Service.GetPort(), int64(8080))
	expect("the passing instances", len(must(query.Passing(true).Execute())), 0)
}

func holdLock(client *rutter.APIClient) {
	create := client.SessionsAPI.CreateSession(ctx).CreateSessionRequest(rutter.CreateSessionRequest{})
	holder := must(create.Execute()).ID
	rival := must(create.Execute()).ID
	session := must(client.SessionsAPI.ReadSession(ctx, holder).Execute())[0]
	expect("the lock delay", time.Duration(session.LockDelay), 15*time.Second)

	expect("the first attempt", must(write(client, "jobs/lock").Acquire(holder).Execute()), true)
	expect("the rival's attempt", must(write(client, "jobs/lock").Acquire(rival).Execute()), false)
	entries := *must(client.KvAPI.ReadKey(ctx, "jobs/lock").Execute()).ArrayOfKeyEntry
	expect("the holder", entries[0].GetSession(), holder)

	expect("the release", must(write(client, "jobs/lock").Release(holder).Execute()), true)
	expect("the rival's second attempt", must(write(client, "jobs/lock").Acquire(rival).Execute()), true)
}

func deleteKeys(client *rutter.APIClient) {
	must(write(client, "app").Execute())
	must(write(client, "app/size").Execute())
	list := client.KvAPI.ReadKey(ctx, "").Keys(rutter.Enabled)

	deletion := client.KvAPI.DeleteKey(ctx, "app")
	expect("whether a deletion has Recurse", reflect.ValueOf(deletion).MethodByName("Recurse").IsValid(), false)
	must(deletion.Execute())
	expect("the keys", *must(list.Execute()).ArrayOfString, []string{"app/size", "jobs/lock"})

	tree := []rutter.TransactionOperation{{KV: rutter.NewTransactionOperationKV("delete-tree", "app/")}}
	must(client.KvAPI.RunTransaction(ctx).TransactionOperation(tree).Execute())
	expect("the keys after delete-tree", *must(list.Execute()).ArrayOfString, []string{"jobs/lock"})
}

// write prepares a request with a value. The generator takes binary bodies only as files.
func write(client *rutter.APIClient, key string) rutter.ApiWriteKeyRequest {
	reader, writer, err := os.Pipe()
	check(err)
	_, err = writer.WriteString("value")
	check(err)
	check(writer.Close())

	return client.KvAPI.WriteKey(ctx, key).Body(reader)
}

// read calls an operation by its name. The agent may refuse it, but the client must decode a successful response.
func read(client *rutter.APIClient, operation string) {
	tag, name, _ := strings.Cut(operation, "/")
	method := reflect.ValueOf(*client).FieldByName(exported(tag) + "API").MethodByName(exported(name))
	arguments := []reflect.Value{reflect.ValueOf(ctx)}
	if method.Type().NumIn() > 1 {
		arguments = append(arguments, reflect.ValueOf("web").Convert(method.Type().In(1)))
	}

	results := method.Call(arguments)[0].MethodByName("Execute").Call(nil)
	response := results[1].Interface().(*http.Response)
	if response != nil && response.StatusCode != http.StatusOK {
		return
	}

	expect("the error of "+operation, results[2].Interface(), nil)
	fmt.Println(operation)
}

func exported(name string) string {
	return strings.ToUpper(name[:1]) + name[1:]
}

func must[T any](result T, _ *http.Response, err error) T {
	check(err)
	return result
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func expect(what string, actual, expected any) {
	if !reflect.DeepEqual(actual, expected) {
		log.Panicf("%s: expected %v, got %v", what, expected, actual)
	}
}
