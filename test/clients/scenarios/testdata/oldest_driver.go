// This driver is built with the oldest supported Go client, whose own driver is part of a test. It performs only the
// instructions of TestOldestClientsWorkAcrossARestore.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

type instruction struct {
	Op, ID, Name, Holder string
	TTLMS                time.Duration `json:"ttl_ms"`
	Token                lease.Token
}

var holds = map[string]*client.Held{}

func perform(ctx context.Context, c *client.Client, i instruction) (string, error) {
	request := lease.AcquireRequest{Resource: i.Name, Holder: i.Holder, TTL: i.TTLMS * time.Millisecond, Replacing: i.Token}
	switch i.Op {
	case "hold":
		held, err := c.Hold(ctx, request)
		holds[i.ID] = held
		return "started", err
	case "granted":
		return fmt.Sprint("held ", holds[i.ID].Token()), nil
	case "lost":
		<-holds[i.ID].Context().Done()
		return "lost", nil
	case "leave":
		return "done", holds[i.ID].Close()
	case "reserve":
		grant, err := c.Acquire(ctx, request)
		return fmt.Sprint("held ", grant.Token), err
	case "get":
		found, err := c.Get(ctx, i.Name)
		if errors.Is(err, lease.ErrNotHeld) {
			return "free", nil
		}
		return fmt.Sprint("held ", found.Token, " ", found.Holder), err
	case "next":
		values, err := c.Next(ctx, lease.NextRequest{Name: i.Name, Count: 1})
		return fmt.Sprint("values ", values.First, " ", values.Last), err
	}
	return "", errors.ErrUnsupported
}

func main() {
	c, err := client.New(client.Config{Endpoints: []string{os.Getenv("HIGHWATER_ENDPOINTS")}})
	if err != nil {
		log.Fatal(err)
	}
	for in := json.NewDecoder(os.Stdin); in.More(); {
		var i instruction
		if err := in.Decode(&i); err != nil {
			log.Fatal(err)
		}
		line, err := perform(context.Background(), c, i)
		if refusal, ok := errors.AsType[*lease.Error](err); ok {
			line = fmt.Sprint("error ", refusal.Code, " ", err)
		} else if err != nil {
			line = err.Error()
		}
		fmt.Println(line)
	}
}
