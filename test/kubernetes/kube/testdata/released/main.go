// Command released is built against a released kube module. It leads, writes to three widgets, and is then fenced by a
// successor.
package main

import (
	"context"
	"errors"
	"log"
	"os"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/kube"
	"github.com/highwater/highwater/lease"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func main() {
	ctx, server, name, highwater := context.Background(), os.Args[1], os.Args[2], client.Config{Endpoints: os.Args[3:]}
	takeOver := func() dynamic.ResourceInterface {
		lock := must(kube.NewLock(kube.Config{Name: name, Client: highwater}))
		config := lock.Wrap(&rest.Config{Host: server})
		must(must(client.New(highwater)).Revoke(ctx, lease.RevokeRequest{Resource: lock.Describe()}))
		must(0, lock.Update(ctx, resourcelock.LeaderElectionRecord{HolderIdentity: lock.Identity(), LeaseDurationSeconds: 3600}))
		widgets := schema.GroupVersionResource{Group: "example.com", Version: "v1", Resource: "widgets"}
		return dynamic.NewForConfigOrDie(config).Resource(widgets).Namespace(name)
	}
	widgets, patch := takeOver(), []byte(`{"spec":{"replicas":7},"status":{"replicas":7}}`)
	for _, subresource := range []string{"status", "scale"} {
		must(widgets.Patch(ctx, subresource, types.MergePatchType, patch, metav1.PatchOptions{}, subresource))
	}
	must(0, widgets.Delete(ctx, "delete", metav1.DeleteOptions{}))
	takeOver()
	if err := widgets.Delete(ctx, "status", metav1.DeleteOptions{}); !errors.Is(err, fence.ErrFenced) {
		log.Fatalf("got %v, want ErrFenced", err)
	}
}
