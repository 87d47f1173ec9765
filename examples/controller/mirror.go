package main

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// mirror is an ordinary reconciler: nothing in it refers to Highwater. Its context carries the fencing token, so it
// could also pass that context to fence.InTx.
type mirror struct{ client client.Client }

func (m mirror) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	var source corev1.ConfigMap
	if err := m.client.Get(ctx, request.NamespacedName, &source); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if _, ok := source.Labels["example.com/mirror"]; !ok {
		return ctrl.Result{}, nil
	}
	target := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: source.Namespace, Name: source.Name + "-copy"}}
	_, err := ctrl.CreateOrUpdate(ctx, m.client, target, func() error {
		target.Data, target.BinaryData = source.Data, source.BinaryData
		return ctrl.SetControllerReference(&source, target, m.client.Scheme())
	})
	return ctrl.Result{}, err
}
