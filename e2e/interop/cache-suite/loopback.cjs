// The suite's server listens on all interfaces. Loaded before it, this binds it to a free port of 127.0.0.1.
const { Server } = require('node:net')

const listen = Server.prototype.listen
Server.prototype.listen = function () {
  return listen.call(this, 0, '127.0.0.1', () => process.send(this.address().port))
}
// The server ends with the script that started it, however that ends.
process.on('disconnect', () => process.exit())
