# A pod with the volume and the settings of one stopped controller of kubernetes.yaml. docs/recovery.md has the steps.
# For another controller than 0, change the two marked lines.
apiVersion: v1
kind: Pod
metadata:
  name: quorate-recovery
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: recovery
      image: quorate:0.6.0
      command: [sleep, infinity]
      workingDir: /copies
      env:
        - name: NAMESPACE
          valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
        - name: DOMAIN
          value: quorate-peers.$(NAMESPACE).svc
        - name: QUORATE_NODE_ID
          value: "0"  # the controller
        - name: QUORATE_ADVERTISED_LISTENERS
          value: CONTROLLER://quorate-$(QUORATE_NODE_ID).$(DOMAIN):9093
        - name: QUORATE_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS
          value: quorate-0.$(DOMAIN):9093,quorate-1.$(DOMAIN):9093,quorate-2.$(DOMAIN):9093
      resources:
        requests: {cpu: 500m, memory: 2Gi}
        limits: {memory: 2Gi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/quorate}
        - {name: config, mountPath: /etc/quorate, readOnly: true}
        - {name: copies, mountPath: /copies}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-quorate-0}  # the controller
    - name: config
      configMap: {name: quorate}
    - name: copies
      emptyDir: {}
