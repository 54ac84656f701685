{{- include "quorate.checks" . }}
{{- include "quorate.installedChecks" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "quorate.name" . }}
  labels:
    app.kubernetes.io/name: {{ include "quorate.name" . }}
spec:
  # Before lowering this, run `quorate quorum remove-controller` for each pod that will go.
  replicas: {{ .Values.recovery | ternary 0 .Values.replicas }}
  {{- with int .Values.firstNodeId }}
  ordinals: {start: {{ . }}}
  {{- end }}
  serviceName: {{ include "quorate.name" . }}-peers
  # The default waits for the first pod to be ready, which it never is alone.
  podManagementPolicy: Parallel
  # A rolling update would delete a ready pod while another one is down. kubernetes-update.sh replaces the pods.
  updateStrategy: {type: OnDelete}
  # How long all pods must have been ready before that script replaces the next one.
  minReadySeconds: {{ add .Values.dnsCacheSeconds 5 }}
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ include "quorate.name" . }}
  template:
    metadata:
      {{- $checksum := dict "checksum/config" (include "quorate.checksum" .) }}
      {{- include "quorate.podMetadata" (dict "root" . "role" "node" "annotations" $checksum) | nindent 6 }}
    spec:
      # Long enough for a leader to hand over and shut down.
      terminationGracePeriodSeconds: 45
      {{- include "quorate.pod" . | nindent 6 }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          # Lower this to 1 for a trial on a single machine.
          minDomains: {{ int .Values.minMachines }}
          whenUnsatisfiable: DoNotSchedule
          # Otherwise a tainted machine counts as an empty one, and no other may get a second pod.
          nodeTaintsPolicy: Honor
          labelSelector: {{- include "quorate.selector" . | nindent 12 }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          nodeTaintsPolicy: Honor
          labelSelector: {{- include "quorate.selector" . | nindent 12 }}
      initContainers:
        # Cluster DNS may still give out this pod's former address, and no drain may go on until that has expired.
        # Delaying readiness instead would keep clients out of the Service while their sessions time out.
        - name: wait-for-dns
          command: [sh, -c, "trap 'exit 1' TERM; sleep {{ add .Values.dnsCacheSeconds 5 }} & wait"]
          {{- include "quorate.nodeResources" . | nindent 10 }}
          {{- include "quorate.container" . | nindent 10 }}
        {{- $directories := dict "controllers" "/var/lib/quorate/controller" "ensemble" "/var/lib/quorate/zookeeper" }}
        {{- $otherKind := eq .Values.kind "ensemble" | ternary "controllers" "ensemble" }}
        # A kept claim does not show which kind of node wrote to it, so Helm cannot check that.
        - name: check-volume
          command:
            - sh
            - -c
            - |
              own={{ get $directories .Values.kind }} other={{ get $directories $otherKind }}
              [ -e $other/meta.properties ] && [ ! -e $own/meta.properties ] || exit 0
              echo "This volume has an earlier cluster's data in $other. To use it, uninstall, and install with kind={{ $otherKind }}."
              echo "To start empty and lose that data, delete the claims and their pods."
              exit 1
          terminationMessagePolicy: FallbackToLogsOnError
          {{- include "quorate.nodeResources" . | nindent 10 }}
          {{- include "quorate.container" . | nindent 10 }}
        {{- if eq .Values.kind "ensemble" }}
        {{- include "quorate.myidContainer" . | nindent 8 }}
        {{- else if and .Values.clusterId (not .Values.bootstrapWithClusterId) }}
        # An empty volume gets a new directory id and no voters, so it can only join an existing quorum.
        - name: format
          command:
            - sh
            - -c
            - >-
              [ -e /var/lib/quorate/controller/meta.properties ] ||
              exec quorate storage format /etc/quorate/controller.toml
              --cluster-id="$QUORATE_CLUSTER_ID" --no-initial-controllers
          {{- include "quorate.env" . | nindent 10 }}
          {{- include "quorate.nodeResources" . | nindent 10 }}
          {{- include "quorate.container" . | nindent 10 }}
        {{- end }}
      containers:
        {{- if eq .Values.kind "ensemble" }}
        - name: member
          args: [zookeeper, start, /etc/quorate/zoo.cfg, --log-format=json]
          ports:
            - {name: client, containerPort: {{ include "quorate.clientPort" . }}}
            - {name: peers, containerPort: 2888}
        {{- else }}
        - name: controller
          args: [controller, start, /etc/quorate/controller.toml]
          ports:
            - {name: controller, containerPort: 9093}
        {{- end }}
            - {name: metrics, containerPort: 9464}
          {{- include "quorate.env" . | nindent 10 }}
          {{- include "quorate.nodeResources" . | nindent 10 }}
          {{- include "quorate.container" . | nindent 10 }}
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 6
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- if ne (include "quorate.name" .) .Release.Name }}
        # The chart finds the release's claims by these labels if the name override changes or is forgotten.
        labels: {quorate/release: {{ quote .Release.Name }}, quorate/chart: {{ quote .Chart.Name }}}
        {{- end }}
        {{- with int .Values.firstNodeId }}
        # Claim templates are immutable, so Kubernetes rejects a change of the ids, which would abandon the volumes.
        annotations: {quorate/first-node-id: {{ quote . }}}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size | default (eq .Values.kind "ensemble" | ternary "10Gi" "5Gi") }}}
