// A small substitute for the release build, which takes long to compile and to compress. It runs
// $KONTIKI_PROGRAM, or else connects to $KONTIKI_BOOTSTRAP as the command line does.
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int main(int count, char **words) {
  if (getenv("KONTIKI_PROGRAM")) return execv(getenv("KONTIKI_PROGRAM"), words);
  char *host = strtok(getenv("KONTIKI_BOOTSTRAP"), ":");
  struct addrinfo *found, hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM};
  if (getaddrinfo(host, strtok(NULL, ":"), &hints, &found) != 0) return 1;
  return connect(socket(AF_INET, SOCK_STREAM, 0), found->ai_addr, found->ai_addrlen);
}
