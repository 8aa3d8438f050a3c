#include "cli/backup/sealed_file.h"

#include <openssl/evp.h>
#include <openssl/rand.h>
#include <zstd.h>

#include <memory>

#include "base/bytes.h"
#include "cli/backup/secrets.h"
#include "cli/common/console.h"

namespace pgquorum::cli {
namespace {

constexpr std::string_view kSealedMagic = "pgquorum backup 1\n";
constexpr std::size_t kSaltBytes = 16;
constexpr std::size_t kTagBytes = 16;
constexpr std::size_t kChunkPrefixBytes = 5;  // the length, and whether it is the last
constexpr std::size_t kPlainChunkBytes = 1 << 20;
constexpr int kSealedCompression = 3;

Status DamagedFile(std::string detail) {
  return Status::Error("XX001", "the backup file cannot be read")
      .WithDetail(std::move(detail))
      .WithHint("If it is damaged, restore another backup file, or take a new backup.");
}

Result<std::string> KeyOfFile(const std::string& passphrase, const std::string& header) {
  return passphrase.empty() ? std::string(32, '\0')
                            : DeriveKey(passphrase, header.substr(header.size() - kSaltBytes));
}

unsigned char* Unsigned(std::string& bytes) {
  return reinterpret_cast<unsigned char*>(bytes.data());
}

// In place; the tag is the end of `data`. The chunk's number is the nonce, and the key is the
// file's own. `associated` begins with the header, which names the cipher.
bool Aead(bool seal, std::string key, uint64_t number, std::string associated, std::string& data) {
  ByteWriter nonce_bytes;
  nonce_bytes.U64(number);
  nonce_bytes.U32(0);
  std::string nonce = std::move(nonce_bytes).Take();
  const std::unique_ptr<EVP_CIPHER_CTX, decltype(&EVP_CIPHER_CTX_free)> owner(EVP_CIPHER_CTX_new(),
                                                                              EVP_CIPHER_CTX_free);
  EVP_CIPHER_CTX* context = owner.get();
  const int size = static_cast<int>(data.size() - kTagBytes);
  unsigned char* tag = Unsigned(data) + size;
  int written = 0;
  const EVP_CIPHER* cipher =
      FileCipher{associated[kSealedMagic.size()]} == FileCipher::kChaCha20Poly1305
          ? EVP_chacha20_poly1305()
          : EVP_aes_256_gcm();
  return context != nullptr &&
         EVP_CipherInit_ex(context, cipher, nullptr, Unsigned(key), Unsigned(nonce),
                           seal ? 1 : 0) == 1 &&
         EVP_CipherUpdate(context, nullptr, &written, Unsigned(associated),
                          static_cast<int>(associated.size())) == 1 &&
         EVP_CipherUpdate(context, Unsigned(data), &written, Unsigned(data), size) == 1 &&
         (seal || EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, kTagBytes, tag) == 1) &&
         EVP_CipherFinal_ex(context, tag, &written) == 1 &&
         (!seal || EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, kTagBytes, tag) == 1);
}

}  // namespace

Status SealedWriter::Begin(const std::string& passphrase, FileCipher cipher) {
  std::string salt(kSaltBytes, '\0');
  if (RAND_bytes(Unsigned(salt), kSaltBytes) != 1) {
    return SystemError("could not get random bytes");
  }
  header_ =
      std::string(kSealedMagic) + (passphrase.empty() ? '\0' : static_cast<char>(cipher)) + salt;
  const Result<std::string> key = KeyOfFile(passphrase, header_);
  key_ = key.ok() ? key.value() : "";
  out_ << header_;
  return key.status();
}

Status SealedWriter::Write(std::string_view bytes) {
  pending_.append(bytes);
  Status status;
  // Some always stay for the last chunk.
  while (status.ok() && pending_.size() > kPlainChunkBytes) {
    status = WriteChunk(std::string_view(pending_).substr(0, kPlainChunkBytes), false);
    pending_.erase(0, kPlainChunkBytes);
  }
  return status;
}

Status SealedWriter::End() {
  return WriteChunk(pending_, true);
}

Status SealedWriter::WriteChunk(std::string_view plain, bool last) {
  std::string data(ZSTD_compressBound(plain.size()), '\0');
  const std::size_t size =
      ZSTD_compress(data.data(), data.size(), plain.data(), plain.size(), kSealedCompression);
  if (ZSTD_isError(size) != 0) {
    return SystemError("could not compress the backup");
  }
  data.resize(size + kTagBytes);
  ByteWriter prefix;
  prefix.U32(static_cast<uint32_t>(data.size()));
  prefix.Bool(last);
  if (!Aead(true, key_, chunks_++, header_ + prefix.data(), data)) {
    return SystemError("could not encrypt the backup");
  }
  return out_ << prefix.data() << data << std::flush
             ? Status::Ok()
             : SystemErrorErrno("could not write the backup file");
}

std::string SealedReader::ReadBytes(std::size_t count) {
  std::string bytes(count, '\0');
  in_.read(bytes.data(), static_cast<std::streamsize>(count));
  bytes.resize(static_cast<std::size_t>(in_.gcount()));
  return bytes;
}

Status SealedReader::Begin(const std::string& passphrase) {
  const std::size_t size = kSealedMagic.size() + 1 + kSaltBytes;
  header_ = ReadBytes(size);
  if (header_.size() != size || !header_.starts_with(kSealedMagic)) {
    return DamagedFile("It was not written by pgquorum backup full --output.");
  }
  if (const bool encrypted = header_[kSealedMagic.size()] != 0; encrypted == passphrase.empty()) {
    return InvalidArgument(encrypted ? "the backup file is encrypted"
                                     : "the backup file is not encrypted")
        .WithHint(encrypted ? "Give --secrets with a directory that has the file passphrase."
                            : "If that is what you expect, leave out --secrets.");
  }
  const Result<std::string> key = KeyOfFile(passphrase, header_);
  key_ = key.ok() ? key.value() : "";
  return key.status();
}

Result<std::string> SealedReader::Read() {
  if (ended_) {
    return std::string();
  }
  const std::string prefix = ReadBytes(kChunkPrefixBytes);
  ByteReader fields(prefix);
  const std::size_t size = fields.U32();
  const bool last = fields.Bool();
  const bool plausible = fields.ok() && size > kTagBytes && size <= 2 * kPlainChunkBytes;
  std::string data = ReadBytes(plausible ? size : 0);
  if (!plausible || data.size() != size) {
    return DamagedFile("It is truncated or damaged.");
  }
  if (!Aead(false, key_, chunks_++, header_ + prefix, data)) {
    return DamagedFile(chunks_ == 1 ? "The passphrase is wrong, or the file is damaged."
                                    : "It is damaged.");
  }
  std::string plain(kPlainChunkBytes, '\0');
  const std::size_t length =
      ZSTD_decompress(plain.data(), plain.size(), data.data(), size - kTagBytes);
  if (ZSTD_isError(length) != 0 || (length == 0 && !last) || (last && !ReadBytes(1).empty())) {
    return DamagedFile("It is damaged.");
  }
  plain.resize(length);
  ended_ = last;
  return plain;
}

}  // namespace pgquorum::cli
