package scenarios

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testhooks"
	"github.com/highwater/highwater/lease"
)

// onSockets is the variable that makes the Go worker use sockets from its first request, where nodes accept them.
const onSockets = "HIGHWATER_TEST_SOCKETS"

// goWorker runs a job with the Go client, and prints how it ended.
func goWorker(argument string) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	finished := make(chan struct{})
	go func() {
		io.Copy(io.Discard, os.Stdin)
		close(finished)
	}()
	var j job
	err := json.Unmarshal([]byte(argument), &j)
	if err == nil {
		err = runJob(ctx, j, finished)
	}
	fmt.Println(describe(err))
	if errors.Is(err, client.ErrClosed) {
		<-finished
	}
}

func describe(err error) string {
	refusal, refused := errors.AsType[*lease.Error](err)
	switch {
	case err == nil:
		return "done"
	case errors.Is(err, client.ErrClosed):
		return "closed"
	case errors.Is(err, context.Canceled):
		return "cancelled"
	case refused:
		return fmt.Sprintf("error %s %v %s", refusal.Code, err, refusal.Reason)
	}
	return err.Error()
}

func runJob(ctx context.Context, j job, finished <-chan struct{}) error {
	config, err := loadTLS()
	if err != nil {
		return err
	}
	c, err := client.New(client.Config{
		Endpoints: strings.Split(os.Getenv("HIGHWATER_ENDPOINTS"), ","), APIKey: os.Getenv("HIGHWATER_API_KEY"),
		TLS: config, RetryFor: time.Duration(j.TimeoutMS) * time.Millisecond,
	})
	if err != nil {
		return err
	}
	if os.Getenv(onSockets) != "" {
		testhooks.OpenSockets(c)
	}
	closing, stop := signal.NotifyContext(context.Background(), syscall.SIGUSR2)
	defer stop()
	context.AfterFunc(closing, func() { c.Close() })
	if j.Sequence != "" {
		values, err := c.Next(ctx, lease.NextRequest{Name: j.Sequence, Key: lease.Key{Text: rand.Text()}})
		if err == nil {
			fmt.Println("value", values.First)
		}
		return err
	}
	var leases []context.Context
	for _, resource := range j.Resources {
		held, err := c.Hold(ctx, j.request(resource, 0))
		if err != nil {
			return err
		}
		defer held.Close()
		leases = append(leases, held.Context())
		fmt.Println("held", held.Token())
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	for i := range j.Tasks {
		tasks.Go(func() { runTask(ctx, c, j, i) })
	}
	select {
	case <-finished:
	case <-append(leases, ctx)[0].Done():
	}
	for _, held := range leases {
		if held.Err() != nil {
			return context.Cause(held)
		}
	}
	return nil
}

func (j job) request(name string, limit int) lease.AcquireRequest {
	r := lease.AcquireRequest{
		Resource: name, Holder: "go", Limit: limit,
		TTL: time.Duration(j.TTLMS) * time.Millisecond, Wait: time.Duration(j.WaitMS) * time.Millisecond,
	}
	if j.WaitMS < 0 {
		r.Wait = client.WaitForever
	}
	return r
}

func runTask(ctx context.Context, c *client.Client, j job, index int) {
	held, err := c.Hold(ctx, j.request(j.Tasks[index], j.Limit))
	if err == nil {
		time.Sleep(time.Duration(j.WorkMS) * time.Millisecond)
		err = errors.Join(context.Cause(held.Context()), held.Close())
	}
	if err == nil {
		fmt.Println("task", index)
	} else if !errors.Is(err, client.ErrClosed) {
		fmt.Println("task", index, "error", strings.TrimPrefix(describe(err), "error "))
	}
}

func loadTLS() (*tls.Config, error) {
	if os.Getenv("HIGHWATER_TLS_CA") == "" {
		return nil, nil
	}
	ca, err := os.ReadFile(os.Getenv("HIGHWATER_TLS_CA"))
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	pair, err := tls.LoadX509KeyPair(os.Getenv("HIGHWATER_TLS_CERT"), os.Getenv("HIGHWATER_TLS_KEY"))
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}}, err
}
