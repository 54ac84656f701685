/* One session of Apache's C client. test_libraries.py describes the commands. */
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <zookeeper/zookeeper.h>

static sem_t connected, logged_in;
static int login_code;

static void on_event(zhandle_t *session, int kind, int state, const char *path, void *context) {
    if (kind == ZOO_SESSION_EVENT && state == ZOO_CONNECTED_STATE) sem_post(&connected);
    if (kind == ZOO_CHANGED_EVENT) printf("event %s\n", path);
}

static void on_login(int code, const void *context) {
    login_code = code;
    sem_post(&logged_in);
}

static int run(zhandle_t *session, const char *name, const char *word, int version, struct Stat *stat) {
    char data[16];
    int length = sizeof data;
    if (!strcmp(name, "login")) {
        int code = zoo_add_auth(session, "digest", word, strlen(word), on_login, NULL);
        if (code != ZOK) return code;
        sem_wait(&logged_in);
        return login_code;
    }
    if (!strcmp(name, "ephemeral")) return zoo_create(session, word, NULL, -1, &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL, NULL, 0);
    if (!strcmp(name, "private")) return zoo_create(session, word, NULL, -1, &ZOO_CREATOR_ALL_ACL, 0, NULL, 0);
    if (!strcmp(name, "version")) return zoo_get(session, word, 0, data, &length, stat);
    if (!strcmp(name, "set")) return zoo_set(session, word, "x", 1, version);
    if (!strcmp(name, "watch")) return zoo_get(session, word, 1, data, &length, stat);
    abort();
}

int main(int argc, char **argv) {
    char line[256], name[256], word[256];
    setvbuf(stdout, NULL, _IOLBF, 0);
    sem_init(&connected, 0, 0);
    sem_init(&logged_in, 0, 0);
    zhandle_t *session = zookeeper_init(argv[1], on_event, atoi(argv[2]), NULL, NULL, 0);
    if (!session) return 1;
    sem_wait(&connected);
    puts("ok");
    while (fgets(line, sizeof line, stdin)) {
        struct Stat stat;
        int version = -1;
        sscanf(line, "%s %s %d", name, word, &version);
        int code = run(session, name, word, version, &stat);
        if (code != ZOK) printf("error %s\n", zerror(code));
        else if (!strcmp(name, "version")) printf("ok %d\n", stat.version);
        else puts("ok");
    }
    return 0;
}
