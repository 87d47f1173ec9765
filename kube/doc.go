// Package kube gives Kubernetes controllers a leader election that fences.
//
// A [Lock] replaces the Kubernetes Lease in client-go's leader election with a Highwater lease. With
// controller-runtime:
//
//	lock, err := kube.NewLock(kube.Config{Name: "widgets", Client: client.Config{Endpoints: endpoints}})
//	...
//	mgr, err := ctrl.NewManager(lock.Wrap(ctrl.GetConfigOrDie()), ctrl.Options{
//		LeaderElection:                      true,
//		LeaderElectionResourceLockInterface: lock,
//		LeaderElectionReleaseOnCancel:       true,
//	})
//	...
//	err = ctrl.NewControllerManagedBy(mgr).For(&Widget{}).Complete(kube.Reconciler(lock, r))
//
// [Lock.Wrap] adds the fencing token to every write, and the admission policies in guard.yaml reject older tokens.
// [Reconciler] and [Lock.Context] put the token into a context, for the guards of package fence.
// docs/develop/controllers.md says how to install the guard, and what it cannot stop.
package kube
