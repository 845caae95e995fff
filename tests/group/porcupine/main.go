// Checks that a history of calls, in the JSON of tests/group/load.rs, is linearizable for each key.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// An empty text stands for a key without a value.
type call struct {
	Key, Kind, Outcome, Value, Expected, Found string
	Began, Ended                               uint64
}

func step(state, input, _ interface{}) (bool, interface{}) {
	held, c := state.(string), input.(call)
	switch {
	case c.Kind == "get":
		return c.Found == held, held
	case c.Kind == "remove":
		return c.Outcome == "unknown" || c.Found == held, ""
	case c.Kind == "put" || c.Expected == held:
		return c.Outcome != "lock_failure", c.Value
	default:
		return c.Outcome != "done", held
	}
}

func main() {
	text, err := os.ReadFile(os.Args[1])
	var calls []call
	if err == nil {
		err = json.Unmarshal(text, &calls)
	}
	if err != nil || len(calls) == 0 {
		log.Fatalf("no calls: %v", err)
	}
	keys := map[string][]porcupine.Operation{}
	for _, c := range calls {
		// A call without an answer may take effect at any later time.
		ended := int64(math.MaxInt64)
		if c.Outcome != "unknown" {
			ended = int64(c.Ended)
		}
		keys[c.Key] = append(keys[c.Key], porcupine.Operation{Input: c, Call: int64(c.Began), Return: ended})
	}
	model := porcupine.Model{Init: func() interface{} { return "" }, Step: step}
	for key, operations := range keys {
		switch porcupine.CheckOperationsTimeout(model, operations, 5*time.Minute) {
		case porcupine.Illegal:
			fmt.Printf("writes are lost or reads are stale: %s is not linearizable\n", key)
			os.Exit(1)
		case porcupine.Unknown:
			log.Fatalf("%s takes too long", key)
		}
	}
}
