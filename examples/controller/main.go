// Command controller is a controller-runtime program whose leader is fenced. It keeps a copy of each ConfigMap that
// has the label example.com/mirror. README.md says how to run it.
package main

import (
	"flag"
	"log"
	"os"
	"strings"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/kube"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

func main() {
	namespace := flag.String("namespace", "default", "the namespace to watch")
	flag.Parse()
	ctrl.SetLogger(klog.Background())

	lock, err := kube.NewLock(kube.Config{Name: "mirror", Client: client.Config{
		Endpoints: strings.Split(os.Getenv("HIGHWATER_ENDPOINTS"), ","), APIKey: os.Getenv("HIGHWATER_API_KEY"),
	}})
	if err != nil {
		log.Fatal(err)
	}
	mgr, err := ctrl.NewManager(lock.Wrap(ctrl.GetConfigOrDie()), ctrl.Options{
		LeaderElection:                      true,
		LeaderElectionResourceLockInterface: lock,
		LeaderElectionReleaseOnCancel:       true,

		Cache:   cache.Options{DefaultNamespaces: map[string]cache.Config{*namespace: {}}},
		Metrics: server.Options{BindAddress: "0"},
	})
	if err != nil {
		log.Fatal(err)
	}
	err = ctrl.NewControllerManagedBy(mgr).For(&corev1.ConfigMap{}).Owns(&corev1.ConfigMap{}).
		Complete(kube.Reconciler(lock, mirror{mgr.GetClient()}))
	if err != nil {
		log.Fatal(err)
	}
	if err := mgr.Start(ctrl.SetupSignalHandler()); err != nil {
		log.Fatal(err)
	}
}
