package main

import (
	"bytes"
	"io"

	consul "github.com/hashicorp/consul/api"
)

// snapshots has the scenario that replaces the whole catalog.
var snapshots = []scenario{
	{"a snapshot is saved and restored", saveAndRestore},
}

func saveAndRestore(w *walker) {
	must(w.KV().Put(&consul.KVPair{Key: "saved", Value: []byte("before")}, nil))
	stream, saved := meta(w.Snapshot().Save(nil))
	archive := must(io.ReadAll(stream))
	ok(stream.Close())
	must(w.KV().Put(&consul.KVPair{Key: "saved", Value: []byte("after")}, nil))
	holds("a cut archive is refused", w.Snapshot().Restore(nil, bytes.NewReader(archive[:len(archive)/2])) != nil)
	// A reader of unknown length is sent in chunks, as a file is.
	ok(w.Snapshot().Restore(nil, io.MultiReader(bytes.NewReader(archive))))
	pair, restored := meta(w.KV().Get("saved", nil))
	equal("the value", string(pair.Value), "before")
	holds("the index rises", restored.LastIndex > saved.LastIndex)
	must(w.KV().Delete("saved", nil))
}
