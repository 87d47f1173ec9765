//go:build slow

package scenarios

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/redistest"
)

func TestCeleryPostponesTheMessageThatWasSent(t *testing.T) {
	t.Parallel()
	testkit.Requires(t, python)
	rabbitMQ := fmt.Sprint("BROKER=amqp://127.0.0.1:", startRabbitMQ(t).port)
	for name, env := range map[string][]string{
		"Redis":          {"BROKER=redis://" + redistest.Start(t).Addr()},
		"classic queues": {rabbitMQ},
		"quorum queues":  {rabbitMQ, "QUORUM=true"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			unittest(t, env, "test_celery_messages")
		})
	}
}
