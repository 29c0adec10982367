// A RocksDB environment that encrypts all files. The cipher is in Rust: see environment.rs.

#include <memory>
#include <string>

#include "rocksdb/env_encryption.h"

// A copy of the private type in RocksDB's db/c.cc. Compare them when upgrading RocksDB.
struct rocksdb_env_t {
  rocksdb::Env* rep;
  bool is_default;
};

// The same layout as `Callbacks` in environment.rs.
struct Callbacks {
  void* key;
  size_t header_bytes;
  void (*drop_key)(void* key);
  void (*write_header)(char* header);
  void* (*new_cipher)(const void* key, const char* header, size_t length);
  void (*drop_cipher)(void* cipher);
  void (*apply)(const void* cipher, uint64_t offset, char* data, size_t length);
};

namespace {

using rocksdb::IOStatus;
using rocksdb::Status;

class Stream final : public rocksdb::BlockAccessCipherStream {
 public:
  Stream(const Callbacks& calls, void* cipher)
      : cipher_(cipher, calls.drop_cipher), apply_(calls.apply) {}

  size_t BlockSize() override { return 16; }

  Status Encrypt(uint64_t offset, char* data, size_t length) override {
    if (length > 0) apply_(cipher_.get(), offset, data, length);
    return Status::OK();
  }

  Status Decrypt(uint64_t offset, char* data, size_t length) override {
    return Encrypt(offset, data, length);
  }

 private:
  // Only the base class's Encrypt and Decrypt call these.
  void AllocateScratch(std::string&) override {}
  Status EncryptBlock(uint64_t, char*, char*) override { return Status::NotSupported(); }
  Status DecryptBlock(uint64_t, char*, char*) override { return Status::NotSupported(); }

  std::unique_ptr<void, void (*)(void*)> cipher_;
  decltype(Callbacks::apply) apply_;
};

class Provider final : public rocksdb::EncryptionProvider {
 public:
  explicit Provider(const Callbacks& calls) : calls_(calls), key_(calls.key, calls.drop_key) {}

  const char* Name() const override { return "Kontiki"; }

  size_t GetPrefixLength() const override { return calls_.header_bytes; }

  Status CreateNewPrefix(const std::string&, char* prefix, size_t length) const override {
    if (length != calls_.header_bytes) return Status::InvalidArgument("wrong header size");
    calls_.write_header(prefix);
    return Status::OK();
  }

  Status AddCipher(const std::string&, const char*, size_t, bool) override {
    return Status::NotSupported();
  }

  Status CreateCipherStream(const std::string& name, const rocksdb::EnvOptions&,
                            rocksdb::Slice& prefix,
                            std::unique_ptr<rocksdb::BlockAccessCipherStream>* result) override {
    void* cipher = calls_.new_cipher(key_.get(), prefix.data(), prefix.size());
    // The name lets the engine repair an SST file from its parity.
    if (cipher == nullptr) return Status::Corruption("invalid encryption header", name);
    *result = std::make_unique<Stream>(calls_, cipher);
    return Status::OK();
  }

 private:
  Callbacks calls_;
  std::unique_ptr<void, void (*)(void*)> key_;
};

// Syncs the header of a write-ahead log before its first record. A power cut can then tear only the
// header of an empty log, so a bad header before records is always corruption.
class FileSystem final : public rocksdb::FileSystemWrapper {
 public:
  using FileSystemWrapper::FileSystemWrapper;

  const char* Name() const override { return "Kontiki"; }

  IOStatus NewWritableFile(const std::string& name, const rocksdb::FileOptions& options,
                           std::unique_ptr<rocksdb::FSWritableFile>* result,
                           rocksdb::IODebugContext* debug) override {
    IOStatus status = target()->NewWritableFile(name, options, result, debug);
    if (!status.ok() || !name.ends_with(".log")) return status;
    return (*result)->Sync(options.io_options, debug);
  }
};

}  // namespace

// Takes ownership of the key. The caller owns the result, and frees it with rocksdb_env_destroy.
extern "C" rocksdb_env_t* kontiki_encrypted_env(Callbacks calls) {
  auto provider = std::make_shared<Provider>(calls);
  auto encrypted = rocksdb::NewEncryptedFS(rocksdb::FileSystem::Default(), provider);
  if (!encrypted) return nullptr;
  auto env = rocksdb::NewCompositeEnv(std::make_shared<FileSystem>(encrypted));
  return new rocksdb_env_t{env.release(), false};
}
